/** Finds the credentials for Redis in the configuration and in `redis.passwordFile`. */
import type { RedisConfig } from '../../config/config.ts';
import type { CredentialsOptions } from '../../core/credentials.ts';
import { Credentials } from '../../core/credentials.ts';
import { PasswordFile } from './password-file.ts';

type Options = Omit<CredentialsOptions<RedisConfig>, 'store'>;

/**
 * Offers new credentials after a reload, and after a change of the password file. Credentials are a
 * whole `redis` block, whose `password` may come from the file.
 */
export class RedisCredentials {
  readonly #options: Options;
  #config: RedisConfig;
  #file: PasswordFile | undefined;
  /** Exists between {@link start} and {@link close}. */
  #credentials: Credentials<RedisConfig> | undefined;

  constructor(config: RedisConfig, options: Options) {
    this.#config = config;
    this.#options = options;
  }

  /** The last credentials that worked. They are undefined before the start. */
  get current(): RedisConfig | undefined {
    return this.#credentials?.current;
  }

  /**
   * Hands the first credentials to the connection, and starts to follow changes.
   * @param inherited credentials that work in another process, in case the configured ones do not
   * @returns the error if the password file is missing or empty. A later password is still used.
   */
  start(inherited: RedisConfig | undefined): string | undefined {
    this.#watchFile();
    const reading = inherited ?? this.#read();
    const initial = 'error' in reading ? this.#config : reading;

    this.#options.use(initial);
    this.#credentials = new Credentials(initial, { ...this.#options, store: 'redis' });
    if (inherited !== undefined) this.#offer();
    return 'error' in reading ? reading.error : undefined;
  }

  /** Follows a reload. */
  apply(config: RedisConfig): void {
    this.#config = config;
    if (this.#credentials === undefined) return;

    this.#watchFile();
    this.#offer();
  }

  /** See {@link Credentials.connectionFailed}. */
  connectionFailed(): void {
    this.#credentials?.connectionFailed();
  }

  /** Stops following changes. */
  close(): void {
    this.#file?.close();
    this.#credentials?.withdraw();
    this.#credentials = undefined;
  }

  #watchFile(): void {
    const { clock, logger } = this.#options;
    const path = this.#config.passwordFile;
    if (path === this.#file?.path) return;

    this.#file?.close();
    const onChange = (): void => this.#offer();
    this.#file =
      path === undefined ? undefined : new PasswordFile(path, { clock, logger, onChange });
  }

  #offer(): void {
    const { logger } = this.#options;
    if (this.#config.isAddressPending) {
      // The password may have been meant for the new address, although it arrived first.
      this.#credentials?.withdraw();
      if (this.#file === undefined) return;

      const reason = 'the address of Redis has changed: restart Sluice before the password expires';
      logger.warn({ reason }, 'redis: changes of redis.passwordFile wait for a restart');
      return;
    }

    const latest = this.#read();
    if ('error' in latest) {
      logger.warn({ reason: latest.error }, 'redis: no new password, keeping the previous one');
    } else {
      this.#credentials?.offer(latest);
    }
  }

  #read(): RedisConfig | { readonly error: string } {
    const reading = this.#file?.read();
    if (reading === undefined) return this.#config;
    return 'error' in reading ? reading : { ...this.#config, password: reading.password };
  }
}
