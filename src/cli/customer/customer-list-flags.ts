/** Declares the subcommands of `sluice customer` that are about many customers. */
import type { Command } from 'commander';
import { Option } from 'commander';
import type { Exit } from '../flags.ts';
import { ADMIN_HELP, collect, single } from '../flags.ts';
import type { ImportFlags } from '../import/customer-import.ts';
import type { ListFlags } from './customer-list.ts';

/** Adds `import` and `list` to `sluice customer`. */
export function addCustomerLists(customer: Command, exit: Exit): void {
  customer
    .command('import')
    .description('add or change the customers and teams in a CSV file')
    .argument(
      '<file>',
      'CSV with the column key, sha256 or id, and any of label, team, plan, firstDay, expires, ' +
        'teamLabel, teamPlan and teamFirstDay; - is standard input',
    )
    .option('--admin <address>', ADMIN_HELP)
    .option(
      '--source <source>',
      'where requests have the keys, such as header:x-api-key ' +
        '(default: the first source in the customers setting)',
      single('--source'),
    )
    .option(
      '--ignore-column <name>',
      'do not read this column, even if it marks keys as disabled; can be repeated',
      // Without the check of `single`, a missing name would swallow --dry-run.
      (name: string, earlier: readonly string[] | undefined) =>
        collect(single('--ignore-column')(name, undefined), earlier),
    )
    .option('--dry-run', 'check the file and print what would change, but store nothing')
    .action(async (file: string, flags: ImportFlags) => {
      const { importCustomersCommand } = await import('../import/customer-import.ts');
      exit(await importCustomersCommand(file, flags));
    });

  customer
    .command('list')
    .description('list all customers, or those of one team')
    .option('--admin <address>', ADMIN_HELP)
    .option('--team <name>', 'list only the keys of this team', single('--team'))
    .option('--json', 'print JSON')
    .addOption(new Option('--csv', 'print CSV that import reads back').conflicts('json'))
    .action(async (flags: ListFlags) => {
      const { listCustomersCommand } = await import('./customer-list.ts');
      exit(await listCustomersCommand(flags));
    });
}
