/**
 * `sluice customer rotate` and `unrotate`. Each returns its exit code, which is 1 if the instance
 * does not accept the request. The new key is sent only in a body, and is never printed.
 */

import type { RotationResult } from '../../accounts/rotation/rotation-routes.ts';
import { printable } from '../../base/text/printable.ts';
import { DURATION_HINT, parseDuration } from '../../base/units.ts';
import { writtenId } from '../../customers/client-id.ts';
import { callAdmin, printWarning } from '../client/admin-client.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { readSecretLine } from '../client/secret-line.ts';
import { usageError } from '../program.ts';
import { withoutMilliseconds } from '../quota/quota-text.ts';
import { checkKey, describe, findCustomer, pathOf, printResult } from './customer.ts';
import { idIn } from './customer-lookup.ts';

/** The flags of both commands. */
export interface RotateFlags {
  readonly admin?: string;
  readonly grace?: string;
  readonly keepBlock?: boolean;
  readonly liftBlock?: boolean;
  readonly source?: string;
}

/**
 * Replaces the key of a customer with the key on standard input.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong, or the input is not one key
 */
export async function rotateCommand(name: string, flags: RotateFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  const { grace, source } = flags;
  if (grace === undefined) {
    throw usageError(
      '--grace is required (say how long the old key still works, such as --grace 7d, ' +
        'or use --grace 0s if it has leaked)',
    );
  }
  if (parseDuration(grace) === undefined) throw usageError(`--grace: ${DURATION_HINT}`);

  const key = await readSecretLine('New API key: ');
  checkKey(key.trim());

  return printResult(async () => {
    const client = await findCustomer(admin, name, { otherwise: idIn(name) });
    const body = { key, source, grace, block: blockChoiceOf(flags) };
    const response = await callAdmin(admin, `${pathOf(client)}/rotate`, { method: 'POST', body });
    printWarning(response);
    return `${linesOf(response as RotationResult).join('\n')}\n`;
  });
}

/** Removes the rotation of an old key. The new key stays as it is. */
export function unrotateCommand(name: string, flags: RotateFlags): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  return printResult(async () => {
    const client = await findCustomer(admin, name, { otherwise: idIn(name) });
    const response = await callAdmin(admin, `${pathOf(client)}/rotation`, { method: 'DELETE' });
    printWarning(response);

    const { successor } = response as { readonly successor: string };
    const unchanged = `its new key ${writtenId(successor)} stays as it is`;
    return `${printable(`${writtenId(client)} is no longer rotated, and ${unchanged}`)}\n`;
  });
}

function blockChoiceOf({ keepBlock, liftBlock }: RotateFlags): 'keep' | 'lift' | undefined {
  if (keepBlock) return 'keep';
  return liftBlock ? 'lift' : undefined;
}

function linesOf(result: RotationResult): string[] {
  const { previous, endsAt, hasEnded, isRepeat, blocked, copiedOverrides, restartedLimits } =
    result;
  const end = hasEnded ? 'is refused' : `stops working at ${withoutMilliseconds(endsAt)}`;
  const lines = [
    `${isRepeat ? 'already rotated' : 'rotated'} to ${describe(result)}`,
    `  the old key ${writtenId(previous)} ${end}`,
  ];
  if (blocked) lines.push('  the new key is blocked');
  if (copiedOverrides.length > 0) lines.push(`  copied overrides: ${copiedOverrides.join(', ')}`);
  if (restartedLimits.length > 0 && !isRepeat) {
    lines.push(`  quotas that count by key, and so start again: ${restartedLimits.join(', ')}`);
  }
  return lines.map(printable);
}
