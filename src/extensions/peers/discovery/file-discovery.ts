/** Discovers peers through a file that lists their addresses. */

import type { Clock } from '../../../base/clock.ts';
import { FileWatcher, MAX_WATCHED_BYTES } from '../../../base/file-watcher.ts';
import type { ErrorLog, Logger } from '../../../base/logger.ts';
import { formatSize } from '../../../base/units.ts';
import { parseHostList } from '../../../config/addresses/host-list.ts';
import type { Discovery } from './discovery.ts';

/** The settings and dependencies of {@link FileDiscovery}. */
export interface FileDiscoveryOptions {
  readonly file: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  /** Interval of checks without a change notification, milliseconds. Default 5,000. */
  readonly pollMs?: number;
}

/** The most invalid lines of one file that are logged. Further invalid lines are only counted. */
const MAX_ERRORS = 10;

const TOO_LARGE = `it is larger than ${formatSize(MAX_WATCHED_BYTES)}`;

/**
 * Reads addresses from a file (see {@link parseHostList}) and watches it for changes, including
 * files replaced by renaming and Kubernetes ConfigMaps. Invalid lines are logged and ignored. While
 * the file cannot be read, the known addresses stay.
 */
export class FileDiscovery implements Discovery {
  readonly source = 'file';
  readonly #options: FileDiscoveryOptions;
  #watcher: FileWatcher | undefined;
  #lastReported: string | undefined;
  #isTooLarge = false;

  constructor(options: FileDiscoveryOptions) {
    this.#options = options;
  }

  get failure(): string | undefined {
    return this.#watcher?.failure ?? (this.#isTooLarge ? TOO_LARGE : undefined);
  }

  async start(found: (addresses: readonly string[]) => void): Promise<void> {
    const { file, clock, logger, errors, pollMs } = this.#options;
    this.#watcher = new FileWatcher({
      file,
      subject: 'list of hosts',
      text: '',
      clock,
      logger,
      errors,
      ...(pollMs === undefined ? {} : { pollMs }),
      onChange: (text) => this.#read(text, found),
    });
    await this.#watcher.start();
  }

  async stop(): Promise<void> {
    await this.#watcher?.close();
  }

  #read(text: string | undefined, found: (addresses: readonly string[]) => void): void {
    const { file, logger } = this.#options;
    this.#isTooLarge = text === undefined;
    if (text === undefined) {
      logger.warn({}, `${file} cannot be read: ${TOO_LARGE} (the known hosts stay)`);
      return;
    }

    const { addresses, errors } = parseHostList(text);
    for (const { line, message, hint } of errors.slice(0, MAX_ERRORS)) {
      logger.warn({}, `${file}:${line}: ${message} (${hint})`);
    }
    const more = errors.length - MAX_ERRORS;
    if (more > 0) logger.warn({}, `${file}: ${more} more invalid lines`);

    const sorted = [...addresses].sort().join();
    if (sorted === this.#lastReported) return;
    logger.info({ file, hosts: addresses.length }, 'peers: discovery file loaded');
    this.#lastReported = sorted;
    found(addresses);
  }
}
