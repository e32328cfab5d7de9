/** Declares `sluice customer` and its flags. */
import type { Command } from 'commander';
import type { Exit } from '../flags.ts';
import { ADMIN_HELP, collect, single, writeWithoutKey } from '../flags.ts';
import type { CustomerFlags } from './customer.ts';
import { addCustomerLists } from './customer-list-flags.ts';
import { addCustomerRotation } from './rotate-flags.ts';

/** Adds `sluice customer` and its subcommands. */
export function addCustomer(program: Command, exit: Exit): void {
  const customer = program
    .command('customer')
    .description(
      'add, change, rotate, remove or list customers (authenticates with SLUICE_ADMIN_TOKEN)',
    )
    .configureOutput({
      outputError: (message, write) =>
        writeWithoutKey(message, write, {
          tooManyArguments: 'quote a label that has spaces, and give a new key on standard input',
        }),
    });
  const subcommand = (name: string, description: string): Command =>
    customer.command(name).description(description).option('--admin <address>', ADMIN_HELP);
  const nameHelp = 'the exact label, the ID or the full hash of the customer';

  withCustomerFields(subcommand('add', 'register the API key that is read from standard input'))
    .option(
      '--source <source>',
      'where requests have the key, such as header:x-api-key ' +
        '(default: the first source in the customers setting)',
      single('--source'),
    )
    .action(async (flags: CustomerFlags) => {
      const { addCustomerCommand } = await import('./customer.ts');
      exit(await addCustomerCommand(flags));
    });

  withCustomerFields(subcommand('set', 'change the given fields of a customer, and keep the rest'))
    .argument('<customer>', nameHelp)
    .option(
      '--clear <field>',
      'remove a field: label, plan, team, first-day or expires; repeatable',
      collect,
    )
    .action(async (name: string, flags: CustomerFlags) => {
      const { setCustomerCommand } = await import('./customer.ts');
      exit(await setCustomerCommand(name, flags));
    });

  subcommand('remove', 'remove a customer; only routes with requireCustomer then reject its key')
    .argument('<customer>', nameHelp)
    .action(async (name: string, flags: CustomerFlags) => {
      const { removeCustomerCommand } = await import('./customer.ts');
      exit(await removeCustomerCommand(name, flags));
    });

  addCustomerRotation(customer, exit);
  addCustomerLists(customer, exit);
}

/** Adds a flag for each field of a customer's record. */
function withCustomerFields(command: Command): Command {
  return command
    .option(
      '--label <name>',
      'name by which you find the customer in commands and logs',
      single('--label'),
    )
    .option('--plan <name>', 'plan from the plans setting of a limit', single('--plan'))
    .option(
      '--team <name>',
      'team, whose members share the limits that count by customer:team',
      single('--team'),
    )
    .option(
      '--first-day <day>',
      'day on which the billing month begins, from 1 to 31; prefer sluice team set --first-day',
      single('--first-day'),
    )
    .option(
      '--expires <time>',
      'when the whole customer is removed, such as 2030-01-31T18:00:00Z; a date alone means ' +
        '00:00 UTC (for a temporary rate, use sluice quota --rate instead)',
      single('--expires'),
    );
}
