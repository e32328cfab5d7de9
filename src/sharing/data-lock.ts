/**
 * Keeps two running instances from writing the same data file.
 *
 * Node.js cannot lock files. A file with a process ID does not work, because IDs repeat after a
 * reboot, and each container has the ID 1. The holder of a lock therefore listens on a Unix socket
 * beside the file. The kernel refuses connections as soon as that process has ended, however it
 * has ended, and also for other containers with the same volume.
 *
 * Each contender has a socket of its own, so that none has to replace a socket that a crash has
 * left. A contender first listens, and then looks for others. Of two contenders, at least one
 * therefore sees the other, and withdraws.
 *
 * A new socket also refuses connections, between `bind` and `listen`. Another contender may then
 * decide to remove it, and do so at any later time. The socket therefore gets a new name once it
 * listens, and no contender removes that name while the process runs.
 */
import { once } from 'node:events';
import { open, readdir, rename, rm } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { basename, dirname, join } from 'node:path';
import type { Clock } from '../base/clock.ts';
import { sleep } from '../base/clock.ts';
import { codeOf, isBug } from '../base/errors.ts';
import type { Random } from '../base/random.ts';

/** Contenders that have seen each other try again, each after a random pause. */
const MAX_ATTEMPTS = 10;
const MAX_PAUSE_MS = 50;
/** The longest path of a socket that all systems support, in bytes. */
const MAX_SOCKET_PATH = 103;
const UNPROTECTED: AsyncDisposable = { [Symbol.asyncDispose]: async () => {} };

/**
 * Locks a file, which need not exist, until the result is disposed or the process ends. Resolves
 * with undefined if another instance has the lock.
 *
 * If the directory cannot have sockets, as on Windows, the lock is granted without any protection.
 */
export async function lockFile(
  path: string,
  clock: Clock,
  random: Random,
): Promise<AsyncDisposable | undefined> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    if (await isLocked(path)) return undefined;

    const firstName = socketPrefixOf(path) + random.hex(8);
    const ownName = socketPrefixOf(path) + random.hex(8);
    const socket = await listenOn(dirname(path), firstName, ownName).catch((error: unknown) => {
      // ENOENT means that another contender has removed the socket under its first name.
      return systemCodeOf(error) === 'ENOENT' ? undefined : UNPROTECTED;
    });
    if (socket !== undefined && !(await isLocked(path, ownName))) return socket;

    await socket?.[Symbol.asyncDispose]();
    await sleep(clock, Math.ceil(random.next() * MAX_PAUSE_MS));
  }
  return undefined;
}

/**
 * Returns whether a running instance has locked a file, and removes the sockets of ended ones.
 *
 * @param ownName the name of a socket that does not count
 */
export async function isLocked(path: string, ownName?: string): Promise<boolean> {
  const directory = dirname(path);
  for (const name of await readdir(directory).catch(() => [])) {
    if (name === ownName || !name.startsWith(socketPrefixOf(path))) continue;

    const outcome = await withSocketPath(directory, name, connectTo).catch(systemCodeOf);
    // The queue of connections fills up while the holder is paused.
    if (outcome === 'connected' || outcome === 'EAGAIN') return true;
    if (outcome === 'ECONNREFUSED') await rm(join(directory, name)).catch(systemCodeOf);
  }
  return false;
}

function socketPrefixOf(path: string): string {
  return `.${basename(path)}.lock-`;
}

/** Returns the code of an expected failure, such as `EACCES`, and throws a bug again. */
function systemCodeOf(error: unknown): string | undefined {
  if (isBug(error)) throw error;
  return codeOf(error);
}

/** Creates a socket under `firstName`, and renames it to `name` as soon as it listens. */
async function listenOn(
  directory: string,
  firstName: string,
  name: string,
): Promise<AsyncDisposable> {
  const server = createServer((socket) => socket.destroy()).unref();
  // A connection that cannot be accepted has already served its purpose.
  server.on('error', () => {});
  await withSocketPath(directory, firstName, (path) =>
    // Instances of other users must be able to connect, too.
    once(server.listen({ path, exclusive: true, writableAll: true }), 'listening'),
  );

  const close = async (): Promise<void> => {
    // The server removes only the first name when it closes.
    await rm(join(directory, name)).catch(systemCodeOf);
    await server[Symbol.asyncDispose]();
  };
  try {
    await rename(join(directory, firstName), join(directory, name));
  } catch (error) {
    await close();
    throw error;
  }
  return { [Symbol.asyncDispose]: close };
}

async function connectTo(path: string): Promise<'connected'> {
  const socket = connect(path);
  await once(socket, 'connect');
  socket.destroy();
  return 'connected';
}

/** If the path is too long for a socket, Linux offers a short one while the directory is open. */
async function withSocketPath<Result>(
  directory: string,
  name: string,
  use: (path: string) => Promise<Result>,
): Promise<Result> {
  const path = join(directory, name);
  if (Buffer.byteLength(path) <= MAX_SOCKET_PATH) return use(path);

  await using handle = await open(directory);
  return await use(`/proc/self/fd/${handle.fd}/${name}`);
}
