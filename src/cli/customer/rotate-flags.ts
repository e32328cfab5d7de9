/** Declares `sluice customer rotate` and `unrotate`. */
import type { Command } from 'commander';
import { Option } from 'commander';
import type { Exit } from '../flags.ts';
import { ADMIN_HELP, single } from '../flags.ts';
import type { RotateFlags } from './rotate.ts';

/** Adds `sluice customer rotate` and `unrotate`. */
export function addCustomerRotation(parent: Command, exit: Exit): void {
  parent
    .command('rotate')
    .description("replace a customer's API key with the key that is read from standard input")
    .argument('<customer>', 'the exact label, the ID or the full hash of the customer')
    .option('--admin <address>', ADMIN_HELP)
    .option(
      '--grace <duration>',
      'how long the old key still works, such as 7d, or 0s if it has leaked; required',
      single('--grace'),
    )
    .addOption(
      new Option(
        '--keep-block',
        'if the old key is blocked, block the new key too, as for an unpaid invoice',
      ).conflicts('liftBlock'),
    )
    .option('--lift-block', 'if the old key is blocked, let the new key work, as after a leak')
    .option(
      '--source <source>',
      'where requests have the new key (default: the first source in the customers setting)',
      single('--source'),
    )
    .action(async (name: string, flags: RotateFlags) => {
      const { rotateCommand } = await import('./rotate.ts');
      exit(await rotateCommand(name, flags));
    });

  parent
    .command('unrotate')
    .description('let a rotated key work again, next to its new key')
    .argument('<customer>', 'the ID or the full hash of the old key')
    .option('--admin <address>', ADMIN_HELP)
    .action(async (name: string, flags: RotateFlags) => {
      const { unrotateCommand } = await import('./rotate.ts');
      exit(await unrotateCommand(name, flags));
    });
}
