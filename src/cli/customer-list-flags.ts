/** Declares the subcommands of `sluice customer` that are about many customers. */
import type { Command } from 'commander';
import type { CustomerFlags } from './customer.ts';
import type { Exit } from './flags.ts';
import { ADMIN_HELP } from './flags.ts';

/** Adds `list` to `sluice customer`. */
export function addCustomerLists(customer: Command, exit: Exit): void {
  customer
    .command('list')
    .description('list all customers')
    .option('--admin <address>', ADMIN_HELP)
    .option('--json', 'print JSON')
    .action(async (flags: CustomerFlags) => {
      const { listCustomersCommand } = await import('./customer-list.ts');
      exit(await listCustomersCommand(flags));
    });
}
