/** `sluice block` and `sluice unblock`: change who is blocked, through a running instance. */
import { systemClock } from '../core/clock.ts';
import { reasonOf } from '../core/errors.ts';
import { DURATION_HINT, parseDuration } from '../core/units.ts';
import { parseClient } from '../customers/client-id.ts';
import { adminUrl, callAdmin, parseAdminFlag } from './admin-client.ts';
import { print, usageError } from './program.ts';

/** The flags of `sluice block`. `for` is the duration of the block, such as `1h`. */
export interface BlockFlags {
  readonly admin?: string;
  readonly for?: string;
  readonly reason?: string;
}

/**
 * Blocks (PUT) or unblocks (DELETE) the client that the text names. Returns the exit code, which is
 * 1 if the instance does not accept the change.
 * @throws SluiceError SLUICE_USAGE if the client or a flag is wrong
 */
export async function blockCommand(
  method: 'PUT' | 'DELETE',
  text: string,
  flags: BlockFlags,
): Promise<number> {
  const client = parseClient(text);
  if ('error' in client) throw usageError(`${client.error.message} (${client.error.hint})`);
  const expires = flags.for === undefined ? undefined : expiryAfter(flags.for);
  const body = method === 'PUT' ? { reason: flags.reason, expires } : undefined;

  let response: unknown;
  try {
    // The ID contains no credential.
    const path = `/v1/blocked/${encodeURIComponent(client.value)}`;
    response = await callAdmin(adminUrl(parseAdminFlag(flags.admin)), path, { method, body });
  } catch (error) {
    process.stderr.write(`sluice: ${reasonOf(error)}\n`);
    return 1;
  }

  const state = method === 'PUT' ? 'blocked' : 'unblocked';
  const until = expires === undefined ? '' : ` until ${expires}`;
  await print(`${client.value} is ${state}${until}\n`);
  warnIfUnsaved(response);
  return 0;
}

/** Prints the warning with which an instance says that a change will not survive a restart. */
function warnIfUnsaved(response: unknown): void {
  if (typeof response !== 'object' || response === null || !('warning' in response)) return;
  process.stderr.write(`sluice: warning: ${String(response.warning)}\n`);
}

/** Returns the time at which a block of this duration ends, in ISO 8601. */
function expiryAfter(duration: string): string {
  const ms = parseDuration(duration);
  if (!ms) throw usageError(`--for: ${DURATION_HINT}`);
  return new Date(systemClock.now() + ms).toISOString();
}
