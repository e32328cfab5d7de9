/**
 * Overloads a small Sluice process from one IP address, with more connections than it allows. The
 * result comes from visitors at other addresses: a new one has to be served, and a running stream
 * has to survive.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { after, describe, it } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { MAX_OVER_LIMIT } from '../../../src/overload/connection-limits.ts';
import { Link } from '../../support/clients/hostile-link.ts';
import { request } from '../../support/clients/http.ts';
import { requestHead } from '../../support/inputs/wire.ts';
import { FROM_SOURCES } from '../../support/instances/gateway-process.ts';
import { withoutLinux, withoutSecondLoopback } from '../../support/machine/machine.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import type { ExhaustionCell } from './exhaustion-cells.ts';
import type { Capacity, Setup } from './fixture.ts';
import { StageFixture } from './fixture.ts';

const MAX_CONNECTIONS = 24;
/** This is far more than the default of a quarter, so that one client can also fill the memory. */
const MAX_CONNECTIONS_PER_CLIENT = 20;

const [NODE, MAIN_SOURCE] = FROM_SOURCES;
const CAPACITY: Capacity = {
  program: [NODE, '--import', new URL('./small-budget.ts', import.meta.url).href, MAIN_SOURCE],
  server: { maxConnections: MAX_CONNECTIONS, maxConnectionsPerClient: MAX_CONNECTIONS_PER_CLIENT },
};

/** The attacker opens more connections than Sluice keeps, including those that wait for a 503. */
const CONNECTIONS = MAX_CONNECTIONS + MAX_OVER_LIMIT + 4;
/** A new visitor arrives after this many connections, and after the last one. */
const CONNECTIONS_PER_VISIT = 16;
/** The attacker opens its next connection after this many echoes, even if it is still waiting. */
const ECHOES_OF_PATIENCE = 5;

const ATTACKER = '127.1.0.1';
const STREAM_VISITOR = '127.9.0.1';
const NEW_VISITOR = '127.9.0.2';

/** Defines a test for each cell. The cells of one socket share a process until one of them fails. */
export function describeExhaustions(cells: readonly ExhaustionCell[]): void {
  const skip = withoutLinux || withoutSecondLoopback;
  for (const [socket, cellsOfSocket] of Map.groupBy(cells, (cell) => cell.socket)) {
    describe(`visitors are served while one address exhausts "${socket.name}"`, { skip }, () => {
      let fixture: StageFixture | undefined;
      const stopFixture = async (): Promise<void> => {
        await fixture?.[Symbol.asyncDispose]();
        fixture = undefined;
      };
      after(stopFixture);

      for (const cell of cellsOfSocket) {
        it(cell.name, async (t) => {
          fixture ??= await startFixture(socket.setup);
          try {
            t.diagnostic(await exhaust(fixture, cell));
          } catch (error) {
            await stopFixture();
            throw error;
          }
        });
      }
    });
  }
}

async function startFixture(setup: Setup): Promise<StageFixture> {
  const fixture = await StageFixture.start(setup, PATIENCE, CAPACITY);
  fixture.clientAddress = ATTACKER;
  return fixture;
}

/** Rejects if a visitor is harmed. Otherwise it returns which defenses have closed connections. */
async function exhaust(fixture: StageFixture, cell: ExhaustionCell): Promise<string> {
  const closedBefore = await countClosed(fixture);
  using stream = await EchoStream.open(fixture);
  using links = new DisposableStack();
  const dial = async (): Promise<Link> =>
    links.adopt(await cell.socket.connect(fixture), (link) => link.close());

  for (let count = 1; count <= CONNECTIONS; count++) {
    if (cell.hasDecoys) await dial();
    // A new connection can replace one that has not sent its request yet, so the attacker waits.
    await stream.echoUntil(attack(await dial(), fixture, cell));
    if (count % CONNECTIONS_PER_VISIT === 0) await visit(fixture);
  }

  await stream.echo();
  await visit(fixture);
  await stream.echo();
  await fixture.catchUp();

  const closed = [...(await countClosed(fixture))]
    .map(([reason, count]) => ({ reason, count: count - (closedBefore.get(reason) ?? 0) }))
    .filter(({ count }) => count > 0);
  return `closed: ${closed.map(({ reason, count }) => `${count} for ${reason}`).join(', ') || 0}`;
}

/** Brings a link into the stage, and misbehaves. Sluice may refuse or close it on the way. */
async function attack(link: Link, fixture: StageFixture, cell: ExhaustionCell): Promise<void> {
  try {
    for (const step of cell.stage.steps) await step(link, fixture);
  } catch {
    return;
  }
  link.tcp.pause();
  cell.misbehave(link);
}

/** Sends a request to the upstream on a new connection, and expects a 200. */
async function visit(fixture: StageFixture): Promise<void> {
  const link = await dialAsVisitor(fixture, NEW_VISITOR);
  try {
    await link.say(requestHead('POST /sink', 'Content-Length: 2'), 'hi');
    await link.expect('\r\n\r\n');
    assert.match(link.text, /^HTTP\/1.1 200 /, `a new visitor has got ${link.text}`);
  } finally {
    link.tcp.destroy();
  }
}

/** Connects to the proxy as an honest client, which has a certificate if the fixture uses TLS. */
async function dialAsVisitor(fixture: StageFixture, localAddress: string): Promise<Link> {
  const address = { host: '127.0.0.1', port: fixture.ports.proxy, localAddress };
  const socket = fixture.hasTls
    ? connectTls({ ...address, ...fixture.identity, rejectUnauthorized: false })
    : connect(address);
  await once(socket, fixture.hasTls ? 'secureConnect' : 'connect');
  return new Link(socket);
}

/** Returns how many connections Sluice has closed, by reason. No verdict depends on it. */
async function countClosed(fixture: StageFixture): Promise<Map<string, number>> {
  const metrics = await request({ port: fixture.ports.admin, path: '/metrics' });
  const samples = metrics
    .text()
    .matchAll(/^sluice_connections_closed_total\{reason="(\w+)"\} (\d+)/gm);
  return new Map(Array.from(samples, ([, reason = '', count]) => [reason, Number(count)]));
}

/** A visitor's WebSocket. Its echoes are also a clock that slows down on a busy machine. */
class EchoStream implements Disposable {
  readonly #link: Link;
  #echoes = 0;

  private constructor(link: Link) {
    this.#link = link;
  }

  static async open(fixture: StageFixture): Promise<EchoStream> {
    const link = await dialAsVisitor(fixture, STREAM_VISITOR);
    await link.say(requestHead('GET /echo', 'Connection: Upgrade', 'Upgrade: websocket'));
    await link.expect('HTTP/1.1 101 ');
    return new EchoStream(link);
  }

  /** Sends a message through the upstream and back. Rejects if the stream has ended. */
  async echo(): Promise<void> {
    const message = `<echo ${this.#echoes++} of the running stream>`;
    await this.#link.say(message);
    await this.#link.expect(message);
  }

  /** Exchanges messages until `task` is done, but only a few. */
  async echoUntil(task: Promise<void>): Promise<void> {
    let isDone = false;
    void task.then(() => {
      isDone = true;
    });
    for (let echoes = 0; echoes < ECHOES_OF_PATIENCE && !isDone; echoes++) await this.echo();
  }

  [Symbol.dispose](): void {
    this.#link.tcp.destroy();
  }
}
