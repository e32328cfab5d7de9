/** Declares `sluice team` and its flags. */
import type { Command } from 'commander';
import type { Exit } from '../flags.ts';
import { ADMIN_HELP, collect, single } from '../flags.ts';
import type { TeamFlags } from './team.ts';

/** Adds `sluice team` and its subcommands. */
export function addTeam(program: Command, exit: Exit): void {
  const team = program
    .command('team')
    .description('set, remove or list teams (authenticates with SLUICE_ADMIN_TOKEN)');
  const subcommand = (name: string, description: string): Command =>
    team.command(name).description(description).option('--admin <address>', ADMIN_HELP);
  const nameHelp = 'the name of the team, as given to sluice customer add --team';

  subcommand('set', 'create a team, or change the given fields and keep the rest')
    .argument('<team>', nameHelp)
    .option('--label <name>', 'name of the team in the usage export', single('--label'))
    .option('--plan <name>', 'plan of the keys that name no plan of their own', single('--plan'))
    .option(
      '--first-day <day>',
      'day on which the billing month begins, from 1 to 31; for a team with usage, it applies ' +
        'when the current month ends',
      single('--first-day'),
    )
    .option('--clear <field>', 'remove a field: label, plan or first-day; repeatable', collect)
    .action(async (name: string, flags: TeamFlags) => {
      const { setTeamCommand } = await import('./team.ts');
      exit(await setTeamCommand(name, flags));
    });

  subcommand('remove', 'remove the record of a team, but neither its keys nor its block')
    .argument('<team>', nameHelp)
    .action(async (name: string, flags: TeamFlags) => {
      const { removeTeamCommand } = await import('./team.ts');
      exit(await removeTeamCommand(name, flags));
    });

  subcommand('list', 'list all teams that have a record')
    .option('--json', 'print JSON')
    .action(async (flags: TeamFlags) => {
      const { listTeamsCommand } = await import('./team.ts');
      exit(await listTeamsCommand(flags));
    });
}
