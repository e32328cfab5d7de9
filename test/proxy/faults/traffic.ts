/** The clients of the test. Each request whose response can be predicted leaves a record. */
import assert from 'node:assert/strict';
import { connect as connectHttp2 } from 'node:http2';
import { TLSSocket } from 'node:tls';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { ObservedReply, Request } from './clients.ts';
import {
  closed,
  decrypted,
  Http1Reader,
  http1Text,
  http2Reply,
  webSocketReply,
} from './clients.ts';
import { machineTime } from './connection-names.ts';
import type { ClientLink, FaultFixture, RouteName } from './fixture.ts';
import type { Action } from './upstream.ts';
import { contentOf } from './upstream.ts';

/** A request, and what should become of it if there is no fault. */
interface Plan extends Request {
  readonly id: string;
  /** A request that Sluice answers by itself has no route. */
  readonly route: RouteName | undefined;
  /** `failure` means that the upstream misbehaves. Without `body`, only the status is checked. */
  readonly expected: { readonly status: number; readonly body?: string } | 'failure';
}

/** The record of one request. Its times are those of {@link machineTime}. */
export interface Visit extends Plan {
  readonly client: string;
  readonly link: ClientLink;
  readonly startedAt: number;
  endedAt: number;
  reply: ObservedReply | undefined;
}

const VISITORS = 6;
const CONNECTIONS_PER_VISITOR = 25;
const REQUESTS_PER_CONNECTION = 3;
/** Six of these uploads are larger than the memory that Sluice has for connections. */
const HOARDED_BYTES = 12 * 1024 ** 2;
const MIN_EVICTIONS = 3;
const MAX_HOARDED_CONNECTIONS = 100;
const SILENT_CLIENTS_PER_STAGE = 4;

const ROUTES: readonly RouteName[] = [
  'http1',
  'http1',
  'http2',
  'http2',
  'permits',
  'paced',
  'roomy',
];
const ACTIONS: readonly Action[] = ['small', 'small', 'large', 'stream', 'echo', 'echo'];
const FORWARDED_FIELDS =
  'X-Forwarded-Method: GET\r\nX-Forwarded-Host: localhost\r\nX-Forwarded-For: 192.0.2.2\r\n';

export class Traffic {
  readonly visits: Visit[] = [];
  readonly #fixture: FaultFixture;
  readonly #random: Random;
  #lastId = 0;

  constructor(fixture: FaultFixture, seed: number) {
    this.#fixture = fixture;
    this.#random = seededRandom(seed);
  }

  /** Runs the visitors, next to two clients whose connections Sluice has to evict. */
  async runMixed(): Promise<void> {
    const visitors = Array.from({ length: VISITORS }, (_, index) =>
      this.#browse(`10.0.0.${index}`),
    );
    await Promise.all([...visitors, this.#hoardConnections(), this.#hoardMemory()]);
  }

  /** Brings connections into each stage that has a timeout, and returns them. */
  async fallSilent(): Promise<readonly ClientLink[]> {
    const fixture = this.#fixture;
    const upload = http1Text({ method: 'POST', path: '/roomy/echo/silent', body: 'complete' });
    const upgrade =
      'Connection: Upgrade\r\nUpgrade: websocket\r\n' +
      `Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${'A'.repeat(22)}==\r\n`;
    const inputs = [
      'GET /unfinished',
      upload.slice(0, -1),
      upload,
      http1Text({ method: 'GET', path: '/roomy/hang/silent' }),
      http1Text({ method: 'GET', path: '/roomy/hold/silent' }),
      http1Text({ method: 'GET', path: '/roomy/websocket/silent' }, '1.1', upgrade),
    ];

    const links: ClientLink[] = [];
    for (let index = 0; index < SILENT_CLIENTS_PER_STAGE; index++) {
      const address = `10.0.3.${index}`;
      links.push(await fixture.connect('proxy'), await fixture.connectFrom(address));
      for (const input of inputs) {
        const link = await fixture.connectFrom(address);
        link.socket.write(input);
        links.push(link);
      }
      const link = await fixture.connectFrom(address, 'h2');
      const session = await http2SessionOn(link);
      if (session && index % 2 === 0)
        void http2Reply(session, { method: 'GET', path: '/http2/hold/silent' });
      links.push(link);
    }
    return links;
  }

  async #browse(address: string): Promise<void> {
    const clients = [
      () => this.#http10(address),
      () => this.#http11(address),
      () => this.#http11(address),
      () => this.#pipelining(address),
      () => this.#http2(address),
      () => this.#http2(address),
      () => this.#webSocket(address),
      () => this.#meetBadUpstream(address),
      () => this.#leaveEarly(address),
      () => this.#askOtherListener(),
    ];
    for (let count = 0; count < CONNECTIONS_PER_VISITOR; count++) await this.#pick(clients)();
  }

  async #http10(address: string): Promise<void> {
    const link = await this.#fixture.connectFrom(address);
    await this.#sendSequentially('HTTP/1.0', link, [this.#drawPlan()], '1.0');
    link.socket.destroy();
  }

  async #http11(address: string): Promise<void> {
    const link = await this.#fixture.connectFrom(address);
    await this.#sendSequentially('HTTP/1.1', link, this.#drawPlans());
    link.socket.destroy();
  }

  async #pipelining(address: string): Promise<void> {
    const link = await this.#fixture.connectFrom(address);
    const reader = new Http1Reader(link.socket);
    // Sluice refuses a client that sends large uploads in advance.
    const plans = this.#drawPlans(['small', 'large', 'stream']);
    const visits = plans.map((plan) => this.#begin('pipelining', link, plan));
    link.socket.write(plans.map((plan) => http1Text(plan)).join(''));
    for (const visit of visits) end(visit, await reader.reply());
    link.socket.destroy();
  }

  async #http2(address: string, plans = this.#drawPlans()): Promise<void> {
    const link = await this.#fixture.connectFrom(address, 'h2');
    const session = await http2SessionOn(link);
    if (session === undefined) return;

    const visits = plans.map((plan) => this.#begin('HTTP/2', link, plan));
    await Promise.all(visits.map(async (visit) => end(visit, await http2Reply(session, visit))));
    session.destroy();
    link.socket.destroy();
  }

  async #webSocket(address: string): Promise<void> {
    const link = await this.#fixture.connectFrom(address);
    const plan = this.#plan(this.#pick(['http1', 'permits', 'paced']), 'websocket');
    const body = contentOf('websocket', plan.id);
    const visit = this.#begin('WebSocket', link, { ...plan, expected: { status: 101, body } });
    end(visit, await webSocketReply(link.socket, plan.path, body));
    link.socket.destroy();
  }

  /** Asks for a response that runs into a timeout, or that the upstream breaks off. */
  async #meetBadUpstream(address: string): Promise<void> {
    const [route, action] = this.#pick<[RouteName, Action]>([
      ['impatient', 'hang'],
      ['impatient', 'hold'],
      ['http1', 'break'],
      ['http2', 'break'],
    ]);
    const plans: Plan[] = [{ ...this.#plan(route, action), expected: 'failure' }];
    const version = this.#pick(['1.0', '1.1', '2']);
    if (version === '2') return this.#http2(address, plans);

    const link = await this.#fixture.connectFrom(address);
    await this.#sendSequentially(`HTTP/${version}`, link, plans, version);
    link.socket.destroy();
  }

  /** Disconnects when a response begins. */
  async #leaveEarly(address: string): Promise<void> {
    const link = await this.#fixture.connectFrom(address);
    const { socket } = link;
    const plan = this.#plan(this.#pick(ROUTES), 'hold');
    const visit = this.#begin('leaving', link, { ...plan, expected: 'failure' });
    const reader = new Http1Reader(socket);
    socket.once('data', () => socket.destroy()).write(http1Text(plan));
    end(visit, await reader.reply());
  }

  async #askOtherListener(): Promise<void> {
    const listener = this.#pick(['forward auth', 'admin'] as const);
    const link = await this.#fixture.connect(listener);
    const plan = (path: string, status: number): Plan => {
      const id = String(++this.#lastId);
      return { id, route: undefined, method: 'GET', path, expected: { status } };
    };
    const plans = [plan('/healthz', 200), plan('/healthz', 200), plan('/not valid', 400)];
    const fields = `${FORWARDED_FIELDS}X-Forwarded-Uri: /http1/small/auth\r\n`;
    // The admin listener serves one request on each connection.
    if (listener === 'admin') await this.#sendSequentially(listener, link, [this.#pick(plans)]);
    else await this.#sendSequentially(listener, link, plans, '1.1', fields);
    link.socket.destroy();
  }

  /** Keeps its connections open, so that each new one replaces an idle one. */
  async #hoardConnections(): Promise<void> {
    const links: ClientLink[] = [];
    while (await this.#keepsHoarding(links, 'client_limit')) {
      const link = await this.#fixture.connectFrom('10.0.1.1');
      links.push(link);
      await this.#sendSequentially('replacing', link, [this.#plan('roomy', 'small')]);
    }
    for (const { socket } of links) socket.destroy();
  }

  /** Sends uploads that Sluice buffers, and never finishes them. */
  async #hoardMemory(): Promise<void> {
    const body = 'x'.repeat(HOARDED_BYTES);
    const request = { method: 'POST', path: '/roomy/echo/hoarded', body, isChunked: true } as const;
    const unfinished = Buffer.from(http1Text(request).slice(0, -'0\r\n\r\n'.length));
    const links: ClientLink[] = [];
    while (await this.#keepsHoarding(links, 'memory')) {
      const link = await this.#fixture.connectFrom('10.0.2.1');
      const { socket } = link;
      links.push(link);
      await Promise.race([closed(socket), new Promise((sent) => socket.write(unfinished, sent))]);
    }
    for (const { socket } of links) socket.destroy();
  }

  /** Faults close some hoarded connections, so only the metrics tell when there are enough. */
  async #keepsHoarding(links: readonly ClientLink[], reason: string): Promise<boolean> {
    assert.ok(links.length < MAX_HOARDED_CONNECTIONS, `too few evictions for ${reason}`);
    if (links.length === 0 || links.length % 4 !== 0) return true;

    const pattern = new RegExp(`^sluice_connections_closed_total.*"${reason}"`);
    // A fault can also hit the connection that reads the metrics.
    return (await this.#fixture.metric(pattern).catch(() => 0)) < MIN_EVICTIONS;
  }

  /** Sends each request after the previous response, until a request fails. */
  async #sendSequentially(
    client: string,
    link: ClientLink,
    plans: readonly Plan[],
    version = '1.1',
    fields = '',
  ): Promise<void> {
    const reader = new Http1Reader(link.socket);
    for (const plan of plans) {
      const visit = this.#begin(client, link, plan);
      link.socket.write(http1Text(plan, version, fields));
      const reply = await reader.reply();
      end(visit, reply);
      if (reply.status !== 200 || reply.end !== 'complete') return;
    }
  }

  #begin(client: string, link: ClientLink, plan: Plan): Visit {
    const times = { startedAt: machineTime(), endedAt: Infinity };
    const visit = { ...plan, ...times, client, link, reply: undefined };
    this.visits.push(visit);
    return visit;
  }

  #drawPlans(actions = ACTIONS): Plan[] {
    return Array.from({ length: REQUESTS_PER_CONNECTION }, () => this.#drawPlan(actions));
  }

  #drawPlan(actions = ACTIONS): Plan {
    return this.#plan(this.#pick(ROUTES), this.#pick(actions));
  }

  #plan(route: RouteName, action: Action): Plan {
    const id = String(++this.#lastId);
    const common = { id, route, path: `/${route}/${action}/${id}` };
    if (action !== 'echo')
      return { ...common, method: 'GET', expected: { status: 200, body: contentOf(action, id) } };

    const body = contentOf(this.#pick(['small', 'large']), id);
    const isChunked = this.#pick([true, false]);
    return { ...common, method: 'POST', body, isChunked, expected: { status: 200, body } };
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#random.below(items.length)] as Item;
  }
}

function end(visit: Visit, reply: ObservedReply): void {
  visit.reply = reply;
  visit.endedAt = machineTime();
}

/** Starts an HTTP/2 client on a connection, or returns undefined if it is already closed. */
async function http2SessionOn(link: ClientLink) {
  const socket = link.socket instanceof TLSSocket ? await decrypted(link.socket) : link.socket;
  if (socket.destroyed) return undefined;

  const session = connectHttp2('http://localhost', { createConnection: () => socket });
  socket.on('close', () => session.destroy());
  return session.on('error', () => {});
}
