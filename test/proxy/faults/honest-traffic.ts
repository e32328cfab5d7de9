/**
 * Sends only honest traffic, through reloads and a shutdown. Every byte must arrive, and no defense
 * of Sluice may fire.
 */
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { Haproxy } from '../../support/servers/haproxy.ts';
import { startHaproxy } from '../../support/servers/haproxy.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { handshakeEnded } from './clients.ts';
import { FaultFixture } from './fixture.ts';
import type { Client } from './honest-clients.ts';
import { Http1Client, Http2Client } from './honest-clients.ts';
import type { Kind, Transfer } from './transfers.ts';
import {
  drawDownloadAndUpload,
  drawTransfer,
  pick,
  playApplication,
  playClient,
  REQUESTS,
  TUNNELS,
} from './transfers.ts';

export const HONEST_TRANSPORTS = ['TCP', 'TLS'] as const;
type HonestTransport = (typeof HONEST_TRANSPORTS)[number];

/** Makes one transfer after the other. Several visitors can share a client of HTTP/2. */
interface Visitor {
  readonly name: string;
  readonly client: Client;
  /** Draws the transfers of the next step. */
  readonly draw: (random: Random) => Transfer[];
}

const STEPS_PER_RELOAD = 10;
const HTTP2_WINDOWS = [65_535, 6 * 1024 ** 2];
const VISITORS_PER_HTTP2_CONNECTION = 3;
/** These visitors upload immediately after each download. Their race needs many attempts. */
const HASTY_VISITORS = 10;
/** The counters that honest traffic must leave at 0. */
const DEFENSES = ['connections_closed', 'load_shed', 'internal_errors', 'upstream_retries'];

/**
 * Lets each visitor take `steps` steps, and then shuts Sluice down during one more transfer of each
 * visitor. Returns a summary of the traffic.
 */
export async function playHonestTraffic(
  transport: HonestTransport,
  seed: number,
  steps: number,
): Promise<string> {
  await using fixture = await FaultFixture.ordinary(transport);
  await using haproxy = await startHaproxyFor(fixture, transport);
  using clients = new DisposableStack();
  const visitors = await visitorsOf(fixture, haproxy);
  for (const { client } of visitors) clients.use(client);

  const traffic = new HonestTraffic(fixture, visitors, seed);
  await traffic.browse(steps);
  for (const name of DEFENSES)
    assert.equal(await fixture.metric(new RegExp(`^sluice_${name}_total`)), 0, name);

  await traffic.shutDown();
  assert.deepEqual(await eventually('Sluice has exited', () => fixture.gateway.exit()), {
    code: 0,
  });
  assert.deepEqual(complaintsOf(fixture), []);
  return traffic.summary;
}

/** The header `X-Server` selects the protocol between HAProxy and Sluice. */
function startHaproxyFor({ gateway }: FaultFixture, transport: HonestTransport): Promise<Haproxy> {
  const { port, adminPort } = gateway;
  const protocols =
    transport === 'TLS'
      ? { http1: 'ssl verify none alpn http/1.1', http2: 'ssl verify none alpn h2' }
      : { http1: '', http2: 'proto h2' };
  const servers = Object.entries(protocols).map(([name, protocol]) => {
    // On a busy machine, a late health check would take Sluice out of service.
    return { name, port, adminPort, options: `no-check send-proxy-v2 ${protocol}` };
  });
  return startHaproxy(servers, PATIENCE_MS);
}

async function visitorsOf(fixture: FaultFixture, haproxy: Haproxy): Promise<Visitor[]> {
  const visitors: Visitor[] = [];
  const add = (count: number, name: string, clientOf: () => Client, draw: Visitor['draw']) => {
    for (let index = 0; index < count; index++) visitors.push({ name, client: clientOf(), draw });
  };
  const anyOf = (kinds: readonly Kind[]) => (random: Random) => [
    drawTransfer(random, pick(random, kinds)),
  ];
  const nextAddress = () => `10.0.0.${visitors.length}`;
  const direct = () => {
    const address = nextAddress();
    return new Http1Client(async () => {
      const { socket } = await fixture.connectFrom(address);
      await handshakeEnded(socket);
      return socket;
    });
  };
  const balanced = (server: string) => () => {
    const options = { host: '127.0.0.1', port: haproxy.port, noDelay: true };
    // All clients have the same IP address, so they add the header that HAProxy would add.
    const headers = { 'x-server': server, 'x-forwarded-for': nextAddress() };
    return new Http1Client(async () => connect(options).on('error', () => {}), headers);
  };

  add(3, 'HTTP/1.1', direct, anyOf(REQUESTS));
  add(4, 'HTTP/1.1', direct, anyOf(TUNNELS));
  add(HASTY_VISITORS, 'HTTP/1.1', direct, drawDownloadAndUpload);
  // Half-closed tunnels only go directly to Sluice. HAProxy 2.6 has faulty tunnels over HTTP/2.
  add(2, 'HAProxy with HTTP/1.1', balanced('http1'), anyOf([...REQUESTS, 'tunnel']));
  add(2, 'HAProxy with HTTP/2', balanced('http2'), anyOf(REQUESTS));
  for (const windowBytes of HTTP2_WINDOWS) {
    const { socket } = await fixture.connectFrom(nextAddress(), 'h2');
    const client = new Http2Client(socket, windowBytes);
    const name = `HTTP/2 with a window of ${windowBytes} bytes`;
    add(VISITORS_PER_HTTP2_CONNECTION, name, () => client, anyOf(REQUESTS));
  }
  return visitors;
}

/** Returns the warnings and errors that Sluice has logged. */
function complaintsOf({ gateway }: FaultFixture): string[] {
  const lines = `${gateway.stdout()}\n${gateway.stderr()}`.split('\n');
  return lines.filter((line) => /"level":"(warn|error|fatal)"/.test(line));
}

class HonestTraffic {
  readonly #fixture: FaultFixture;
  /** Each visitor has its own random numbers, so that its transfers do not depend on timing. */
  readonly #visitors: readonly (Visitor & { readonly random: Random })[];
  #transfers = 0;
  #bytes = 0;

  constructor(fixture: FaultFixture, visitors: readonly Visitor[], seed: number) {
    const seeds = seededRandom(seed);
    this.#fixture = fixture;
    this.#visitors = visitors.map((visitor) => ({
      ...visitor,
      random: seededRandom(seeds.below(2 ** 31)),
    }));
  }

  get summary(): string {
    return `${this.#transfers} transfers, ${Math.round(this.#bytes / 1e6)} MB`;
  }

  /** Runs all visitors at the same time. The first visitor also causes the reloads. */
  async browse(steps: number): Promise<void> {
    const visits = this.#visitors.map(async (visitor, index) => {
      for (let step = 1; step <= steps; step++) {
        for (const transfer of visitor.draw(visitor.random)) await this.#play(visitor, transfer);
        if (index === 0 && step % STEPS_PER_RELOAD === 1) await this.#fixture.reload();
      }
    });
    await Promise.all(visits);
  }

  /** Begins a transfer for each visitor, and completes it after the shutdown has begun. */
  async shutDown(): Promise<void> {
    const { gateway } = this.#fixture;
    const hasBegun = Promise.withResolvers<void>();
    let missing = this.#visitors.length;
    const awaitShutdown = (): Promise<void> => {
      if (--missing === 0) {
        gateway.signal('SIGTERM');
        const logged = eventually('the shutdown has begun', () =>
          gateway.stdout().includes('"msg":"shutting down'),
        );
        logged.then(() => hasBegun.resolve(), hasBegun.reject);
      }
      return hasBegun.promise;
    };
    const lastTransfers = this.#visitors.map((visitor) => {
      const [transfer] = visitor.draw(visitor.random);
      assert.ok(transfer !== undefined);
      return this.#play(visitor, transfer, awaitShutdown);
    });
    await Promise.all(lastTransfers);
  }

  /** The application waits for `onArrival` before it reads or sends any data. */
  async #play(visitor: Visitor, transfer: Transfer, onArrival = async () => {}): Promise<void> {
    const path = `/${transfer.route}/${++this.#transfers}`;
    const application = async (): Promise<void> => {
      const accepted = await this.#fixture.upstreamOf(transfer.route).awaitRequest(path);
      await onArrival();
      await playApplication(transfer, accepted);
    };
    const client = async () => playClient(transfer, await visitor.client.open(path, transfer));
    const ended = new AbortController();
    const hang = async (): Promise<void> => {
      await sleep(PATIENCE_MS, undefined, { signal: ended.signal, ref: false });
      assert.fail('the transfer hangs');
    };

    try {
      await Promise.race([Promise.all([application(), client()]), hang()]);
      this.#bytes += transfer.upload.size + transfer.download.size;
    } catch (cause) {
      const lines = [`${cause}`, `${visitor.name}, ${path}: ${JSON.stringify(transfer)}`];
      throw new Error([...lines, ...complaintsOf(this.#fixture)].join('\n'), { cause });
    } finally {
      ended.abort();
    }
  }
}
