/** A gateway of the fault test, which can be frozen and restarted on its host. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { Agent, get } from 'node:http';
import { join } from 'node:path';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { MAIN_FILE, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import type { GatewayRole, Seeds } from './schedule.ts';
import { GATEWAYS } from './schedule.ts';
import { REDIS_PORT, SENTINEL_PORT } from './server.ts';
import type { Store } from './store.ts';
import { KEY_PREFIX, USER } from './store.ts';
import type { Host, HostWorld } from './world.ts';
import { addressOfHost } from './world.ts';

export const QUOTA = 30;

/** Each limit has a route of the same name. `probe` responds with 200 only if Redis decides. */
const LIMITS = {
  probe: { key: 'header:x-key', rate: '1000000/1h', onFailure: 'deny' },
  deny: { key: 'header:x-key', rate: `${QUOTA}/1h`, onFailure: 'deny' },
  local: { key: 'header:x-key', rate: `${QUOTA}/1h`, onFailure: 'local' },
};

export type LimitName = keyof typeof LIMITS;

/** This timeout tolerates a busy machine, and is too short to extend any other timeout. */
const REDIS_TIMEOUT = '800ms';
const MAX_RESPONSE_SECONDS = 10;
const EXPECTED_STATUSES = [200, 429, 503];

/** Receives the description of a broken promise. */
export type OnViolation = (description: string) => void;

export interface HostedInstanceOptions {
  readonly role: GatewayRole;
  readonly seeds: Seeds;
  readonly onViolation: OnViolation;
}

export class HostedInstance implements AsyncDisposable {
  readonly role: GatewayRole;
  readonly host: Host;
  /** The log lines of all processes that this instance has had. */
  readonly log: string[] = [];
  /** An idle instance gets no requests, so only its background work can notice a fault. */
  isIdle = false;
  /** When the process was last started or thawed, by `performance.now()`. */
  runningSince = 0;

  readonly #world: HostWorld;
  readonly #store: Store;
  readonly #options: HostedInstanceOptions;
  readonly #passwordFile: string;
  /** Closes idle connections long before the gateway would. */
  readonly #agent = new Agent({ keepAlive: true, timeout: 5_000 });
  #gateway: Gateway | undefined;
  #isFrozen = false;

  constructor(world: HostWorld, store: Store, options: HostedInstanceOptions) {
    this.role = options.role;
    this.host = world.addHost(options.role);
    this.#world = world;
    this.#store = store;
    this.#options = options;
    this.#passwordFile = join(world.directory, `${options.role}.password`);
    this.password = store.password;
  }

  /** The content of the password file. */
  get password(): string {
    return readFileSync(this.#passwordFile, 'utf8');
  }

  set password(password: string) {
    writeFileSync(`${this.#passwordFile}.next`, password);
    renameSync(`${this.#passwordFile}.next`, this.#passwordFile);
  }

  get isStarted(): boolean {
    return this.#gateway !== undefined;
  }

  get getsTraffic(): boolean {
    return this.isStarted && !this.#isFrozen && !this.isIdle;
  }

  /** Kills the current process, if there is one, and starts another. Rejects if that one exits. */
  async restart(): Promise<void> {
    await this.#kill();
    this.#gateway = await startAsChildProcess({
      config: this.#config(),
      netns: this.host.namespace.netns,
      program: this.#world.withNames([process.execPath, MAIN_FILE]),
      onLogLine: (line) => this.log.push(line),
    });
    this.#isFrozen = false;
    this.runningSince = performance.now();
  }

  setFrozen(isFrozen: boolean): void {
    this.#gateway?.signal(isFrozen ? 'SIGSTOP' : 'SIGCONT');
    this.#isFrozen = isFrozen;
    this.runningSince = performance.now();
  }

  /**
   * Returns the status of a response, or undefined if there is none. Reports a missing or
   * unexpected response as a violation, unless the test has killed the process.
   */
  async request(limit: LimitName, key: string): Promise<number | undefined> {
    const gateway = this.#gateway;
    if (gateway === undefined) return undefined;

    try {
      const status = await this.#send(gateway, limit, key);
      if (!EXPECTED_STATUSES.includes(status)) throw new Error(`the status is ${status}`);
      return status;
    } catch (error) {
      if (gateway === this.#gateway) {
        const oracle = gateway.exit() === undefined ? 'response' : 'crash';
        this.#options.onViolation(`${oracle}: a request to ${this.role} failed with ${error}`);
      }
      return undefined;
    }
  }

  /** Returns what the current process has written to standard error, such as warnings. */
  errorOutput(): string {
    return this.#gateway?.stderrWithoutGreeting() ?? '';
  }

  /** Counts the open sockets to servers and sentinels, as the kernel lists them. See proc(5). */
  countRedisSockets(): number {
    if (this.#gateway === undefined || this.#gateway.exit() !== undefined) return 0;

    const rows = readFileSync(`/proc/${this.#gateway.pid}/net/tcp`, 'utf8').trim().split('\n');
    return rows.filter((row) => {
      const [, , remoteAddress = '', , , , , , , inode] = row.trim().split(/\s+/);
      const remotePort = Number.parseInt(remoteAddress.replace(/.*:/, ''), 16);
      // A socket that the process has closed can remain in the list, but has no inode.
      return [REDIS_PORT, SENTINEL_PORT].includes(remotePort) && inode !== '0';
    }).length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#kill();
    this.#agent.destroy();
  }

  async #kill(): Promise<void> {
    const gateway = this.#gateway;
    this.#gateway = undefined;
    await gateway?.kill9();
    await gateway?.[Symbol.asyncDispose]();
  }

  #send({ port }: Gateway, limit: LimitName, key: string): Promise<number> {
    const { promise, resolve, reject } = Promise.withResolvers<number>();
    const request = get({
      host: addressOfHost(this.host),
      port,
      path: `/${limit}`,
      headers: { 'x-key': key },
      agent: this.#agent,
    });
    request.on('error', reject);
    request.on('response', (response) => resolve(response.resume().statusCode ?? 0));

    // Counting ticks excludes the time in which the gateway is frozen or the test is stalled.
    let seconds = 0;
    const timer = setInterval(() => {
      if (!this.#isFrozen) seconds++;
      if (seconds >= MAX_RESPONSE_SECONDS) request.destroy(new Error(`timeout of ${seconds} s`));
    }, 1_000);
    return promise.finally(() => clearInterval(timer));
  }

  #config(): object {
    return {
      listen: `${addressOfHost(this.host)}:0`,
      workers: 1,
      log: { access: 'off' },
      redis: {
        ...this.#store.gatewayConfig(this.#options.seeds),
        username: USER,
        passwordFile: this.#passwordFile,
        keyPrefix: KEY_PREFIX,
        timeout: REDIS_TIMEOUT,
        instances: GATEWAYS.length,
      },
      routes: Object.keys(LIMITS).map((name) => ({
        match: { path: `/${name}` },
        respond: { body: 'ok' },
        limits: [name],
      })),
      limits: LIMITS,
    };
  }
}
