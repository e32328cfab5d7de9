/**
 * The operator runs one instance, edits its configuration file, and sends signals.
 * It remembers what it has done, so that the checks know what to expect.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { text } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import type { Random } from '../../../src/base/random.ts';
import type { KeyPair } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { logLines } from '../../support/instances/app.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { write } from './controls.ts';
import { workersOf } from './worker-pids.ts';

/** What a visitor sees. */
export interface VisitorAnswer {
  readonly status: number | undefined;
  readonly body: string;
  /** The common name of the certificate. */
  readonly certificate: string;
}

/** One version of the configuration file. Each has its own response, limit and admin token. */
export interface ConfigVersion {
  /** Such as `v7`. The limit has this name, so the log of a reload contains it. */
  readonly name: string;
  readonly config: Readonly<Record<string, unknown>>;
  readonly token: string;
  readonly answer: VisitorAnswer;
}

/** What the operator expects of a file, unless it is simply valid. */
export interface Expectation {
  /** A reload of the file must fail with this error. */
  readonly error?: RegExp;
  /** The name of a setting in the file that must wait for a restart. */
  readonly pendingRestart?: string;
}

/** A file that the operator has saved. */
export interface SavedFile extends ConfigVersion, Expectation {
  /** When it was saved, in milliseconds since the Unix epoch. */
  readonly savedAt: number;
  /** The number of lines that the log had at that time. */
  readonly earlierLogLines: number;
}

/** What the instance of an operator consists of, apart from Sluice. */
interface Site {
  readonly workers: number;
  readonly port: number;
  readonly redirectPort: number;
  /** Another program listens on this port. */
  readonly busyPort: number;
  /** The versions use these certificates in turn. */
  readonly certificates: readonly (KeyPair & { readonly name: string })[];
}

export class Operator implements AsyncDisposable {
  readonly site: Site;
  readonly gateway: Gateway;
  /** All files in the order in which they were saved, beginning with the file of the start. */
  readonly files: SavedFile[] = [];
  /** The workers that were killed or frozen, with the reason that the log must give. */
  readonly endedWorkers = new Map<number, string>();
  /** What the operator has done, for the message of a failure. */
  readonly history: string[] = [];
  readonly #random: Random;
  readonly #resources: AsyncDisposableStack;

  static async start(workers: number, random: Random): Promise<Operator> {
    await using resources = new AsyncDisposableStack();
    const authority = await createCertificates();
    resources.defer(() => authority.remove());
    const certificates = [];
    for (const name of ['red', 'green', 'blue']) {
      certificates.push({ name, ...(await authority.issue(name, 'IP:127.0.0.1')) });
    }

    const site = {
      workers,
      port: await freePort(),
      redirectPort: await freePort(),
      busyPort: resources.use(await startUpstream()).port,
      certificates,
    };
    const first = versionOf(site, 0);
    const gateway = resources.use(await startAsChildProcess({ config: first.config }));
    const operator = new Operator(site, gateway, random, resources.move());
    operator.files.push({ ...first, savedAt: 0, earlierLogLines: 0 });
    return operator;
  }

  private constructor(
    site: Site,
    gateway: Gateway,
    random: Random,
    resources: AsyncDisposableStack,
  ) {
    this.site = site;
    this.gateway = gateway;
    this.#random = random;
    this.#resources = resources;
  }

  /** The file that is on the disk. */
  get lastFile(): SavedFile {
    return this.files.at(-1) ?? assert.fail('the instance has started with a file');
  }

  get lastValidFile(): SavedFile {
    const file = this.files.findLast(({ error }) => error === undefined);
    return file ?? assert.fail('the instance has started with a valid file');
  }

  /** Returns a valid version that differs from all files so far. */
  nextVersion(): ConfigVersion {
    return versionOf(this.site, this.files.length);
  }

  /** Saves a version, or `content` in its place. The file watcher then reloads by itself. */
  save(
    version: ConfigVersion,
    expectation: Expectation = {},
    content: object | string = version.config,
  ): void {
    const earlierLogLines = logLines(this.gateway).length;
    this.files.push({ ...version, ...expectation, savedAt: Date.now(), earlierLogLines });
    this.note(`saves ${version.name}`);
    write(this.gateway, content);
  }

  sendHangup(): void {
    this.note('sends SIGHUP');
    this.gateway.signal('SIGHUP');
  }

  /** Returns the process ID of a random worker. */
  pickWorker(): number {
    return this.pick(workersOf(this.gateway));
  }

  /** Stops a worker until it gets another signal, or until the supervisor kills it. */
  freeze(pid: number): void {
    this.note(`freezes worker ${pid}`);
    this.endedWorkers.set(pid, 'a worker did not respond for 30 seconds');
    process.kill(pid, 'SIGSTOP');
  }

  /** Ends a worker. To the supervisor, SIGABRT looks like a crash. */
  kill(pid: number, signal: 'SIGKILL' | 'SIGABRT' = 'SIGKILL'): void {
    this.note(`sends ${signal} to worker ${pid}`);
    this.endedWorkers.set(pid, `a worker was ended by ${signal}`);
    process.kill(pid, signal);
    // Only SIGKILL ends a process while it is stopped.
    if (signal !== 'SIGKILL') process.kill(pid, 'SIGCONT');
  }

  /** Sends the request of a new visitor, on a new connection and with a full TLS handshake. */
  async visit(): Promise<VisitorAnswer> {
    const request = get(`https://127.0.0.1:${this.site.port}/`, {
      agent: false,
      rejectUnauthorized: false,
      signal: AbortSignal.timeout(PATIENCE_MS),
    });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    const { subject } = (response.socket as TLSSocket).getPeerCertificate();
    const body = await text(response);
    return { status: response.statusCode, body, certificate: String(subject.CN) };
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.#random.below(items.length)] ?? assert.fail('there is nothing to pick');
  }

  /** Adds an action to the history. */
  note(action: string): void {
    this.history.push(`${new Date().toISOString()} ${action}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // After a failure, a worker may still be frozen, and would delay the shutdown.
    const running = this.gateway.exit() === undefined ? workersOf(this.gateway) : [];
    for (const pid of running) process.kill(pid, 'SIGKILL');
    await this.#resources.disposeAsync();
  }
}

function versionOf(
  { workers, port, redirectPort, certificates }: Site,
  number: number,
): ConfigVersion {
  const name = `v${number}`;
  const token = `the-admin-token-of-${name}`;
  const certificate = certificates[number % certificates.length];
  assert.ok(certificate);

  const config = {
    listen: `127.0.0.1:${port}`,
    admin: { listen: '127.0.0.1:0', token },
    workers,
    log: { access: 'off' },
    tls: {
      certificates: [{ cert: certificate.cert, key: certificate.key }],
      redirect: `127.0.0.1:${redirectPort}`,
    },
    limits: { [name]: { key: 'ip', rate: '1000000/1h' } },
    routes: [{ respond: { body: name }, limits: [name] }],
  };
  const answer = { status: 200, body: name, certificate: certificate.name };
  return { name, config, token, answer };
}
