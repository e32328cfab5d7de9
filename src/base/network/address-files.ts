/**
 * Holds the files of IP addresses that a configuration names with `{ file: PATH }`, and reloads
 * each of them when it changes. Lookups always use the last valid content, so callers must not
 * cache their results.
 */
import assert from 'node:assert/strict';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { Clock } from '../clock.ts';
import { sleep } from '../clock.ts';
import { reasonOf, SluiceError } from '../errors.ts';
import { describeFile, FileWatcher } from '../file-watcher.ts';
import type { ErrorLog, Logger } from '../logger.ts';
import { runAtOnce } from '../steps.ts';
import { formatSize } from '../units.ts';
import { AddressList, NOT_PUBLIC } from './address-list.ts';
import { ProxyAddresses } from './proxy-addresses.ts';

const USES = ['trustedProxies', 'block', 'exempt', 'match', 'except'] as const;

/** A setting that can name a file of addresses. */
export type AddressFileUse = (typeof USES)[number];

/** The absolute paths of the files, by the setting that names them. */
export type AddressFilePaths = Readonly<Record<AddressFileUse, readonly string[]>>;

/** The part of a configuration that {@link AddressFiles} reads. */
interface AddressSettings {
  readonly addressFiles: AddressFilePaths;
  /** The trusted proxies that are not in a file. */
  readonly trustedProxies: readonly string[];
}

/** The last valid content of a file. */
export interface AddressFileText {
  readonly path: string;
  /** Describes the file before it was read, so that a change during the reading is noticed. */
  version: string;
  text: string;
}

/** A file in memory. Successive configurations share it. */
interface LoadedList extends AddressFileText {
  list: AddressList;
  /** Whether the log has reported that some of its addresses are never blocked. */
  hasWarned?: boolean;
}

/** Enough for 500,000 IPv4 addresses. */
const MAX_BYTES = 8 * 1024 * 1024;
/** The first half of a download is a valid list, so a file must stay unchanged for this long. */
const SETTLE_MS = 500;

/** Finds client addresses in the files of one configuration. */
export class AddressFiles {
  /** All trusted proxies of the configuration, including those that are not in a file. */
  readonly proxies: ProxyAddresses;
  readonly #paths: AddressFilePaths;
  readonly #files: ReadonlyMap<string, LoadedList>;
  #watchers: readonly FileWatcher[] = [];

  /**
   * Reads files synchronously, for programs that serve no requests yet.
   *
   * @param inherited the {@link texts} of a supervisor, whose files may have become invalid
   * @throws SluiceError SLUICE_CONFIG_INVALID if a file is unreadable or invalid
   */
  static read(settings: AddressSettings, inherited?: readonly AddressFileText[]): AddressFiles {
    const files = new Map<string, LoadedList>();
    for (const path of distinctPaths(settings.addressFiles)) {
      try {
        files.set(
          path,
          loadSync(
            path,
            inherited?.find((each) => each.path === path),
          ),
        );
      } catch (error) {
        throw unusable(path, reasonOf(error));
      }
    }
    return new AddressFiles(settings, files);
  }

  private constructor(settings: AddressSettings, files: ReadonlyMap<string, LoadedList>) {
    this.#paths = settings.addressFiles;
    this.#files = files;
    const proxyFiles = this.#paths.trustedProxies.map((path) => this.#fileAt(path));
    this.proxies = new ProxyAddresses(settings.trustedProxies, proxyFiles);
    for (const [path, { list }] of files) this.#requireUsable(path, list);
  }

  /**
   * Returns an instance for a new configuration, without blocking requests. Files that are in
   * memory are not read again, so that a bad download does not prevent the reload.
   *
   * @throws SluiceError SLUICE_CONFIG_INVALID if a new file is unreadable or invalid
   */
  async withSettings(settings: AddressSettings, clock: Clock): Promise<AddressFiles> {
    const files = new Map<string, LoadedList>();
    for (const path of distinctPaths(settings.addressFiles)) {
      files.set(path, this.#files.get(path) ?? (await load(path, clock)));
    }
    return new AddressFiles(settings, files);
  }

  /** The last valid content of all files. */
  get texts(): readonly AddressFileText[] {
    return Array.from(this.#files.values(), ({ path, version, text }) => ({ path, version, text }));
  }

  /** Whether one of these files contains an address in canonical form. */
  contains(paths: readonly string[], ip: string): boolean {
    return paths.some((path) => this.#fileAt(path).list.contains(ip));
  }

  /** Whether a file in `exempt` contains the address. */
  isExempt(ip: string): boolean {
    return this.contains(this.#paths.exempt, ip);
  }

  /**
   * Returns the path of a file that blocks the address. Real blocklists contain private networks,
   * so files never block those or trusted proxies, whose health checks would fail.
   *
   * @param receivedIp the address as `trustedProxies` compares it
   */
  blockingFile(ip: string, receivedIp = ip): string | undefined {
    const path = this.#paths.block.find((each) => this.#fileAt(each).list.contains(ip));
    if (path === undefined || NOT_PUBLIC.contains(ip)) return undefined;
    return this.proxies.contains(receivedIp) ? undefined : path;
  }

  /**
   * Reloads files when they change. If one is invalid, its previous content stays in use.
   *
   * @param onReloaded is called when lookups have begun to use the new content of a file
   */
  watch(clock: Clock, logger: Logger, errors: ErrorLog, onReloaded?: () => void): void {
    this.#warnOfIgnoredBlocks(logger);
    this.#watchers = Array.from(this.#files, ([path, file]) => {
      const onChange = async (version: string | undefined): Promise<void> => {
        // If the file changes again in the meantime, the watcher calls this function again.
        const isCurrent = (): boolean => existsSync(path) && describeFile(path) === version;
        await sleep(clock, SETTLE_MS);
        if (!isCurrent()) return;

        const loaded = await load(path, clock);
        if (!isCurrent()) return;

        this.#requireUsable(path, loaded.list);
        if (loaded.list.isEmpty && !file.list.isEmpty) {
          const hint =
            'the file no longer blocks any client; if that is not ' +
            'intended, check that it was downloaded correctly';
          logger.warn({ file: path, hint }, 'an address file in the block setting became empty');
        }
        Object.assign(file, loaded);
        logger.info({ file: path }, 'address file reloaded');
        onReloaded?.();
        this.#warnOfIgnoredBlocks(logger);
      };
      return new FileWatcher({
        file: path,
        subject: 'address file',
        text: file.version,
        isLarge: true,
        clock,
        logger,
        errors,
        onChange,
      });
    });
    for (const watcher of this.#watchers) void watcher.start();
  }

  /** Stops watching. Lookups still work. */
  async close(): Promise<void> {
    await Promise.all(this.#watchers.map((watcher) => watcher.close()));
  }

  #fileAt(path: string): LoadedList {
    const file = this.#files.get(path);
    assert(file !== undefined, 'all files of the configuration are in memory');
    return file;
  }

  /** One file can serve several settings, and must suit each of them. */
  #requireUsable(path: string, list: AddressList): void {
    for (const use of USES) {
      const reason = this.#paths[use].includes(path) ? whyUnusable(list, use) : undefined;
      if (reason !== undefined) throw unusable(path, reason);
    }
  }

  #warnOfIgnoredBlocks(logger: Logger): void {
    for (const [path, file] of this.#files) {
      if (file.hasWarned || !this.#paths.block.includes(path)) continue;
      if (!file.list.overlaps(NOT_PUBLIC) && !this.proxies.overlaps(file.list)) continue;

      file.hasWarned = true;
      const message =
        'the file lists private addresses, reserved addresses or ' +
        'trusted proxies, which are not blocked';
      logger.warn({ file: path }, message);
    }
  }
}

/** Returns why a setting cannot use a list, or `undefined` if it can. */
export function whyUnusable(list: AddressList, use: AddressFileUse): string | undefined {
  if (list.isEmpty && use !== 'block') {
    return 'it has no addresses, and only the block setting accepts an empty file';
  }

  // `8.1.2.3/8` may be a typo that trusts 16 million addresses. Published block lists have such
  // lines, and their users cannot correct them.
  const givesTrust = use !== 'block' && use !== 'match';
  if (!givesTrust || list.lineWithHostBits === undefined) return undefined;
  return (
    `line ${list.lineWithHostBits} has host bits set; write the first address of the network, ` +
    'or the address without a prefix length'
  );
}

/**
 * Reads a file synchronously.
 *
 * @throws an error of the file system, or a SluiceError with a reason that does not name the file
 */
export function readAddressFile(path: string): AddressList {
  return loadSync(path).list;
}

function loadSync(path: string, content = readText(path)): LoadedList {
  return { ...content, list: runAtOnce(AddressList.parse(content.text)) };
}

function readText(path: string): AddressFileText {
  requireReadable(path);
  return { path, version: describeFile(path), text: readFileSync(path, 'utf8') };
}

async function load(path: string, clock: Clock): Promise<LoadedList> {
  try {
    const version = describeFile(path);
    requireReadable(path);
    const text = await readFile(path, 'utf8');
    const steps = AddressList.parse(text);
    for (let step = steps.next(); ; step = steps.next()) {
      if (step.done) return { path, version, text, list: step.value };
      await sleep(clock, 1);
    }
  } catch (error) {
    throw unusable(path, reasonOf(error));
  }
}

function requireReadable(path: string): void {
  const found = statSync(path);
  // Reading a pipe or a device might never end.
  if (found.isFile() && found.size <= MAX_BYTES) return;

  const reason = `it is not a regular file of at most ${formatSize(MAX_BYTES)}`;
  throw new SluiceError('SLUICE_CONFIG_INVALID', reason);
}

function distinctPaths(paths: AddressFilePaths): ReadonlySet<string> {
  return new Set(Object.values(paths).flat());
}

function unusable(path: string, reason: string): SluiceError {
  return new SluiceError('SLUICE_CONFIG_INVALID', `cannot use ${path}: ${reason}`);
}
