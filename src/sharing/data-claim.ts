/**
 * Finds the file of an instance in a directory that other instances may use, too.
 *
 * The name of a file contains a port, as in `records-9088`. The name alone does not say whose file
 * it is: after a change of the port, a file with another port can be this instance's former file,
 * or the file of a neighbor that is stopped for a moment. The header of each file therefore names
 * its owner. An instance uses the first of these files:
 *
 * 1. The file with its port, if that is its own, names no owner, or was renamed to this port.
 * 2. Its own file with another port, unless a running instance has locked it. The file is renamed,
 *    because a copy that stays behind could later bring back a revoked key.
 * 3. The file with its port, if that is new, if the configuration file has moved, or if the
 *    machine has another IP address.
 * 4. A new file, whose name also has a hash of the owner.
 */
import { hash } from 'node:crypto';
import { access, readdir, rename } from 'node:fs/promises';
import { basename, join, resolve } from 'node:path';
import type { Clock } from '../base/clock.ts';
import type { Random } from '../base/random.ts';
import { readOwner } from './data-format.ts';
import { lockFile } from './data-lock.ts';
import type { DataOwner } from './data-owner.ts';
import { isOnNeighborAddress, isSameInstance } from './data-owner.ts';
import { contentOfName } from './data-status.ts';

/** How an instance uses its data directory. */
export interface DataUse {
  readonly owner: DataOwner;
  /** Whether `data` is not set. A file is then only created if there is something to keep. */
  readonly isDefault: boolean;
  /** Returns false if the current limits rule out counters of a day or more. */
  mayHaveLongCounters(): boolean;
  readonly random: Random;
}

/** The file that an instance uses. */
export interface DataClaim {
  readonly path: string;
  /** It is undefined if a running instance has the lock. The file may then only be read. */
  readonly lock: AsyncDisposable | undefined;
}

/** The file that an instance would use if it were alone in the directory. */
interface WantedFile {
  readonly directory: string;
  readonly name: string;
  readonly clock: Clock;
}

const HASH_LENGTH = 8;

/**
 * Selects and locks the file of an instance. The file need not exist.
 *
 * @throws an error of the file system if the directory cannot be listed
 */
export async function claimFile(wanted: WantedFile, use: DataUse): Promise<DataClaim> {
  const { directory, name, clock } = wanted;
  const claim = async (path: string): Promise<DataClaim> => ({
    path,
    lock: await lockFile(path, clock, use.random),
  });

  const usualPath = join(directory, name);
  const owners = await ownersOfFilesLike(wanted);
  const usualOwner = owners.get(usualPath);
  const isVacant = !owners.has(usualPath);
  const isAssigned = usualOwner?.fileName === name;
  if (!isVacant && (!isAssigned || isSameInstance(usualOwner, use.owner))) return claim(usualPath);

  for (const [path, owner] of owners) {
    if (owner === undefined || !isSameInstance(owner, use.owner)) continue;

    const former = await claim(path);
    if (former.lock !== undefined) return isVacant ? move(former, await claim(usualPath)) : former;
  }

  if (usualOwner === undefined || (await hasMoved(usualOwner, directory, use))) {
    return claim(usualPath);
  }
  const { config, address } = use.owner;
  return claim(`${usualPath}.${hash('sha256', `${config} ${address}`).slice(0, HASH_LENGTH)}`);
}

/** Reads the owners of the files with the same kind of content, by path. */
async function ownersOfFilesLike(wanted: WantedFile): Promise<Map<string, DataOwner | undefined>> {
  const content = contentOfName(wanted.name);
  const owners = new Map<string, DataOwner | undefined>();
  for (const name of await readdir(wanted.directory)) {
    const isAlike = content !== undefined && contentOfName(name) === content;
    const path = join(wanted.directory, name);
    if (isAlike || name === wanted.name) owners.set(path, await readOwner(path));
  }
  return owners;
}

/** Renames a file, and keeps the claim of the name that the file has afterwards. */
async function move(from: DataClaim, to: DataClaim): Promise<DataClaim> {
  const isFree = to.lock !== undefined && !(await exists(to.path));
  if (isFree) await rename(from.path, to.path).catch(() => {});

  // The file stays in a read-only directory. It is gone if another instance has renamed it first.
  const [kept, given] = (await exists(from.path)) ? [from, to] : [to, from];
  await given.lock?.[Symbol.asyncDispose]();
  return kept;
}

/**
 * Returns whether an owner with the same port is this instance before it got another IP address, or
 * before its configuration file was moved, such as into the directory of a new release. All
 * configuration files in one directory get the same default directory and port, so the old file
 * must be gone if it has another name.
 */
async function hasMoved(former: DataOwner, directory: string, use: DataUse): Promise<boolean> {
  const { owner, isDefault } = use;
  if (isOnNeighborAddress(former, owner)) return false;
  if (!isDefault || basename(former.config) === basename(owner.config)) return true;
  return former.config === '' || !(await exists(resolve(directory, former.config)));
}

function exists(path: string): Promise<boolean> {
  return access(path).then(
    () => true,
    () => false,
  );
}
