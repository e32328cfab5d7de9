/** Declares `sluice usage` and its flags. */
import type { Command } from 'commander';
import { Option } from 'commander';
import type { Exit } from '../flags.ts';
import { ADMIN_HELP, single, writeWithoutKey } from '../flags.ts';
import type { AcknowledgeFlags, ListFlags } from './usage.ts';
import type { AdjustFlags } from './usage-adjust.ts';

const CLIENT_HELP = 'the name or label of a team, or the label or ID of a customer';

/** Adds `sluice usage` and its subcommands. */
export function addUsage(program: Command, exit: Exit): void {
  const usage = program
    .command('usage')
    .description('export or correct usage for invoices (authenticates with SLUICE_ADMIN_TOKEN)')
    .configureOutput({
      outputError: (message, write) =>
        writeWithoutKey(message, write, {
          tooManyArguments: 'quote a label or a reason that has spaces',
        }),
    });
  const subcommand = (name: string, description: string): Command =>
    usage
      .command(name)
      .description(description)
      .requiredOption('--limit <name>', 'the limit that counts the usage', single('--limit'))
      .option(
        '--period <period>',
        'current, last, or a day in the period, such as 2026-10-31 (default: current)',
        single('--period'),
      )
      .option('--admin <address>', ADMIN_HELP);

  subcommand('list', 'list what clients have used; exits with 1 if the period is incomplete')
    .argument('[client]', `${CLIENT_HELP} (default: all clients)`)
    .addOption(byOption())
    .addOption(currencyOption())
    .addOption(new Option('--csv', 'print CSV').conflicts('json'))
    .option('--json', 'print JSON')
    .action(async (client: string | undefined, flags: ListFlags) => {
      const { listUsageCommand } = await import('./usage.ts');
      exit(await listUsageCommand(client, flags));
    });

  subcommand('adjust', "add or credit units; changes the invoice, and a running period's quota")
    .argument('[client]', CLIENT_HELP)
    .option(
      '--units <n>',
      "units to add, or to credit if negative; for a budget in money, dollars such as '-$1.50'",
      single('--units'),
    )
    .option('--id <id>', 'your name for the adjustment; it counts once per client', single('--id'))
    .option('--reason <text>', 'why the usage is adjusted', single('--reason'))
    .option(
      '--file <file>',
      'read adjustments from a CSV file, or - for standard input, with the columns client, ' +
        'units, id, reason and period; a flag stands in for a missing column or an empty cell',
      single('--file'),
    )
    .option('--dry-run', 'check the adjustments, and store nothing')
    .action(async (client: string | undefined, flags: AdjustFlags) => {
      const { adjustUsageCommand } = await import('./usage-adjust.ts');
      exit(await adjustUsageCommand(client, flags));
    });

  subcommand('adjustments', 'list the ID, units, time and reason of each adjustment')
    .argument('[client]', `${CLIENT_HELP} (default: all clients)`)
    .addOption(currencyOption())
    .addOption(new Option('--csv', 'print CSV').conflicts('json'))
    .option('--json', 'print JSON')
    .action(async (client: string | undefined, flags: ListFlags) => {
      const { listAdjustmentsCommand } = await import('./usage-adjustments.ts');
      exit(await listAdjustmentsCommand(client, flags));
    });

  subcommand('acknowledge', 'end the marks of an incomplete period, after you have dealt with them')
    .addOption(currencyOption())
    .action(async (flags: AcknowledgeFlags) => {
      const { acknowledgeUsageCommand } = await import('./usage.ts');
      exit(await acknowledgeUsageCommand(flags));
    });
}

/** A second `--by` is refused, because Sluice stores no usage by day and customer together. */
function byOption(): Option {
  const description = 'a row for each key (default), or for each of its parts';
  const option = new Option('--by <rows>', description);
  const { parseArg } = option.choices(['key', 'model', 'day', 'plan', 'customer']);
  return option.argParser((value, previous: string | undefined) =>
    parseArg?.(single('--by')(value, previous), previous),
  );
}

function currencyOption(): Option {
  const description = 'selects dollars or other units, if the limit has counted both in the period';
  return new Option('--currency <currency>', description).choices(['USD', 'none']);
}
