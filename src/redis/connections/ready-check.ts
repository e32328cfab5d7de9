/**
 * Decides whether a new connection to a primary is ready. The check of ioredis never passes if the
 * server has no INFO, always passes if the user may not run INFO, and waits silently while the
 * server loads its data.
 */
import type { Redis } from 'ioredis';
import { Command } from 'ioredis';
import { IS_SENTINEL, isLoadingError, isReplyError } from '../redis-errors.ts';

/** With Sentinel, ioredis leaves a server whose role is known and is not that of a primary. */
interface ServerRole {
  readonly role: string | undefined;
}

/** The replies of servers and proxies to a command that they do not offer to this user. */
const NOT_OFFERED = /^NOPERM|unknown|unsupported|disabled|not (?:allowed|supported|available)/i;

/** A script that does nothing. It needs no further permission, and a loading server rejects it. */
class EmptyScript extends Command {
  constructor() {
    // Until a connection is ready, ioredis only sends commands with a few names, such as this one.
    super('info');
  }

  override toWritable(socket: object): string | Buffer {
    return new Command('eval', ['return 1', 0]).toWritable(socket);
  }
}

/**
 * Makes an attempt to connect fail, with its cause, if the server is loading or is a sentinel. The
 * event `ready`, which starts the recovery, thus never comes from a server that is loading.
 */
export function replaceReadyCheck(client: Redis): void {
  // ioredis has no hook for this, so its private method is replaced.
  Reflect.set(client, '_readyCheck', (done: (error: unknown, server?: ServerRole) => void) => {
    checkServer(client).then((server) => done(null, server), done);
  });
}

async function checkServer(client: Redis): Promise<ServerRole> {
  const info = await client.info().catch((error: unknown) => {
    if (isReplyError(error) && NOT_OFFERED.test(error.message)) return '';
    throw error;
  });
  if (/^(?:redis|server)_mode:sentinel/m.test(info)) throw new Error(IS_SENTINEL);

  const mayBeLoading = info === '' || /^loading:1/m.test(info);
  if (mayBeLoading) await rejectIfLoading(client);
  return { role: /^role:(\w+)/m.exec(info)?.[1] };
}

async function rejectIfLoading(client: Redis): Promise<void> {
  const script = new EmptyScript();
  client.sendCommand(script);
  await script.promise.catch((error: unknown) => {
    // A proxy may reject a script without keys, and the access check reports missing permissions.
    if (isLoadingError(error) || !isReplyError(error)) throw error;
  });
}
