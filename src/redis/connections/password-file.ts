/** Reads and watches `redis.passwordFile`. */
import type { Clock } from '../../base/clock.ts';
import { isOutOfFiles } from '../../base/errors.ts';
import { FileWatcher } from '../../base/file-watcher.ts';
import type { ErrorLog, Logger } from '../../base/logger.ts';
import { readTextFile } from '../../base/text/text-file.ts';
import { unreadableReason } from '../../config/certificates/pem-files.ts';
import { withHint } from '../../config/config-errors.ts';
import { readSecretText } from '../../config/secrets/secrets.ts';

/** The longest passwords are the access tokens of cloud providers, which have a few kilobytes. */
const MAX_BYTES = 64 * 1024;

/** The dependencies of {@link PasswordFile}. */
export interface PasswordFileOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  readonly onChange: () => void;
}

/**
 * A file with a password, which another program replaces. Each process watches it by itself. A
 * change does not start a reload, so that an error in the configuration cannot let a token expire.
 */
export class PasswordFile {
  readonly path: string;
  readonly #watcher: FileWatcher;

  /** Starts to watch the file, which need not exist. */
  constructor(path: string, options: PasswordFileOptions) {
    this.path = path;
    // With an empty text, the first content that the watcher finds counts as a change.
    this.#watcher = new FileWatcher({ ...options, file: path, subject: 'password file', text: '' });
    void this.#watcher.start();
  }

  /** Returns the content without the line break at its end, or why it is not a password. */
  read(): { readonly password: string } | { readonly error: string } {
    const name = `redis.passwordFile ${this.path}`;
    try {
      const reading = readSecretText(readTextFile(this.path, MAX_BYTES));
      if ('error' in reading) {
        return { error: `${name}: ${withHint(reading.error.message, reading.error.hint)}` };
      }
      const password = reading.value;
      return password.trim() === '' ? { error: `${name} is empty` } : { password };
    } catch (error) {
      if (isOutOfFiles(error)) this.#watcher.forgetContent();
      return { error: `${name} cannot be read: ${unreadableReason(error)}` };
    }
  }

  /** Stops watching. */
  close(): void {
    void this.#watcher.close();
  }
}
