/** `sluice block` and `sluice unblock`: change who is blocked, through a running instance. */
import { systemClock } from '../core/clock.ts';
import { reasonOf } from '../core/errors.ts';
import { DURATION_HINT, parseDuration } from '../core/units.ts';
import { parseClient } from '../customers/client-id.ts';
import { adminUrl, callAdmin, parseAdminFlag } from './admin-client.ts';
import { print, usageError } from './program.ts';

export interface BlockFlags {
  readonly admin?: string;
  readonly for?: string;
  readonly reason?: string;
}

/**
 * Returns the exit code: 1 if the instance does not accept the change.
 * @throws SluiceError SLUICE_USAGE if the client or a flag is wrong
 */
export async function blockCommand(
  method: 'PUT' | 'DELETE',
  text: string,
  flags: BlockFlags,
): Promise<number> {
  const client = parseClient(text);
  if ('error' in client) throw usageError(`${client.error.message} (${client.error.hint})`);
  const ms = flags.for === undefined ? undefined : parseDuration(flags.for);
  if (flags.for !== undefined && !ms) throw usageError(`--for: ${DURATION_HINT}`);
  const expires = ms && new Date(systemClock.now() + ms).toISOString();
  const body = method === 'PUT' ? { reason: flags.reason, expires } : undefined;
  try {
    // The ID contains no credential.
    const path = `/v1/blocked/${encodeURIComponent(client.value)}`;
    await callAdmin(adminUrl(parseAdminFlag(flags.admin)), path, { method, body });
  } catch (error) {
    process.stderr.write(`sluice: ${reasonOf(error)}\n`);
    return 1;
  }
  await print(
    `${client.value} is ${body ? 'blocked' : 'unblocked'}${expires ? ` until ${expires}` : ''}\n`,
  );
  return 0;
}
