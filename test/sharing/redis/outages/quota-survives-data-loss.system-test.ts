/** Clients keep their remaining quota when Redis fails, and when it returns without its data. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { seededRandom } from '../../../../src/base/random.ts';
import { request } from '../../../support/clients/http.ts';
import { chosenSeed } from '../../../support/inputs/random-runs.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { startInProcess } from '../../../support/instances/app.ts';
import { metric } from '../../../support/instances/metrics.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import type { Relay } from '../../../support/stand-ins/relay.ts';
import { startRelay } from '../../../support/stand-ins/relay.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { eventually } from '../../../support/time/eventually.ts';

const LIMIT = 40;

/** Three instances that share a limit, and clients that always want more than it allows. */
class Fleet implements AsyncDisposable {
  readonly redis: Redis;
  /** Between each instance and Redis. */
  readonly relays: readonly Relay[];
  readonly #apps: readonly RunningApp[];
  readonly #stack: AsyncDisposableStack;
  /** Allowed requests by client. */
  readonly allowed = new Map<string, number>();
  #isRunning = true;
  #load: Promise<unknown> | undefined;

  private constructor(
    redis: Redis,
    relays: readonly Relay[],
    apps: readonly RunningApp[],
    stack: AsyncDisposableStack,
  ) {
    this.redis = redis;
    this.relays = relays;
    this.#apps = apps;
    this.#stack = stack;
  }

  static async start(): Promise<Fleet> {
    const stack = new AsyncDisposableStack();
    const redis = stack.use(await startRedis());
    const upstream = stack.use(await startUpstream());
    const relays = await Promise.all(
      [0, 1, 2].map(async () => stack.use(await startRelay(redis.port))),
    );
    const apps = await Promise.all(
      relays.map(async ({ port }) =>
        stack.use(
          await startInProcess({
            log: { level: 'error', access: 'off' },
            // Long, so that a busy machine does not look like a slow Redis.
            redis: { url: `redis://127.0.0.1:${port}`, timeout: '2s' },
            upstreams: { app: { servers: [upstream.url] } },
            routes: [{ upstream: 'app', limits: ['per-client'] }],
            limits: { 'per-client': { key: 'header:x-api-key', rate: `${LIMIT}/1h` } },
          }),
        ),
      ),
    );
    const fleet = new Fleet(redis, relays, apps, stack);
    for (const { adminUrl } of apps) {
      await eventually(
        'it knows the others',
        async () => (await metric(adminUrl, /^sluice_live_processes/)) === 3,
      );
    }
    return fleet;
  }

  /** Sends one request to the next instance. */
  async send(client: string, index: number): Promise<void> {
    const { port } = this.#apps[index % this.#apps.length] as RunningApp;
    const { status } = await request({ port, headers: { 'x-api-key': client } });
    if (status === 200) this.allowed.set(client, (this.allowed.get(client) ?? 0) + 1);
    else assert.equal(status, 429);
  }

  /** Each client sends one request after the other, until the fleet is disposed of. */
  startLoad(clients: readonly string[], pauseMs = 20): void {
    const run = async (client: string, first: number): Promise<void> => {
      for (let index = first; this.#isRunning; index++) {
        await this.send(client, index);
        await sleep(pauseMs);
      }
    };
    this.#load = Promise.all(clients.map(run));
  }

  /** Resolves when every client has used up its quota without Redis. */
  async denies(clients: readonly string[]): Promise<void> {
    const total = (): number => this.total(clients);
    let before = -1;
    await eventually(
      `${clients.length} clients are denied`,
      () => {
        const isStable = total() === before;
        before = total();
        return isStable;
      },
      { every: 1_000 },
    );
  }

  /** Resolves when the clients together have had at least this many requests allowed. */
  async allows(clients: readonly string[], least: number): Promise<void> {
    await eventually(`${least} requests are allowed`, () => {
      assert.ok(this.total(clients) >= least, `only ${this.total(clients)} requests allowed`);
      return true;
    });
  }

  /** Deletes all data without an outage, and resolves when every instance has noticed the loss. */
  async flush(): Promise<void> {
    const losses = () => this.#metricOfEach(/^sluice_store_rollbacks_total/);
    const before = await losses();
    await this.redis.cli('FLUSHALL');
    await eventually('every instance has noticed the loss', async () => {
      return (await losses()).every((count, i) => count > (before[i] ?? 0));
    });
  }

  #metricOfEach(series: RegExp): Promise<number[]> {
    return Promise.all(this.#apps.map(({ adminUrl }) => metric(adminUrl, series)));
  }

  /** Resolves when Redis decides again for every instance. */
  async recovered(): Promise<void> {
    const roundTrips = () => this.#metricOfEach(/^sluice_store_roundtrip_seconds_count/);
    const before = await roundTrips();
    await eventually('Redis decides again', async () => {
      // New clients, because denials are cached.
      for (const index of this.#apps.keys()) await this.send(`new-${this.allowed.size}`, index);
      return (await roundTrips()).every((count, i) => count > (before[i] ?? 0));
    });
  }

  total(clients: readonly string[]): number {
    return clients.reduce((sum, client) => sum + (this.allowed.get(client) ?? 0), 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isRunning = false;
    await this.#load;
    await this.#stack.disposeAsync();
  }
}

describe('three instances on a Redis that restarts without its data', { concurrency: true }, () => {
  it('allow twenty clients at most the documented excess of an outage', async () => {
    await using fleet = await Fleet.start();
    const clients = Array.from({ length: 20 }, (_, i) => `client-${i}`);
    // Half of the quota, over all instances.
    for (const client of clients) for (let i = 0; i < LIMIT / 2; i++) await fleet.send(client, i);
    await fleet.redis.kill9();
    fleet.startLoad(clients);
    await fleet.denies(clients);
    await fleet.redis.restart();
    await fleet.recovered();
    await fleet.allows(clients, clients.length * LIMIT * 0.9);
    // An instance that had missed the loss would allow too much in this time.
    await sleep(1_500);

    // A client may exceed its limit by one request and the shares of all instances but one (see
    // "Excess of an outage" in docs/concepts/guarantees.md). A tighter bound holds only if no
    // instance stalls, so fallback-and-recovery.test.ts checks it in virtual time.
    const remainingQuota = LIMIT / 2;
    const share = Math.ceil(remainingQuota / 3);
    const excess = 1 + 2 * share;
    const total = fleet.total(clients);
    assert.ok(total <= clients.length * (LIMIT + excess), `${total} requests allowed`);
  });

  it('allow one client at most 10% more than its limit, even after three restarts', async () => {
    await using fleet = await Fleet.start();
    for (let i = 0; i < LIMIT / 4; i++) await fleet.send('client', i);
    fleet.startLoad(['client']);
    for (let restarts = 0; restarts < 3; restarts++) {
      await fleet.redis.restart();
      await fleet.recovered();
      await sleep(1_500);
    }
    await fleet.allows(['client'], LIMIT * 0.9);
    await fleet.denies(['client']);
    const total = fleet.total(['client']);
    assert.ok(total <= LIMIT * 1.1, `${total} requests allowed`);
  });

  it('restore the quota of clients that change to another instance', async () => {
    await using fleet = await Fleet.start();
    const clients = Array.from({ length: 20 }, (_, i) => `client-${i}`);
    for (const client of clients) for (let i = 0; i < LIMIT; i++) await fleet.send(client, 0);
    await fleet.redis.restart();
    await fleet.recovered();
    await fleet.flush();
    await fleet.recovered();
    for (const client of clients) for (let i = 0; i < 5; i++) await fleet.send(client, 1);
    assert.equal(fleet.total(clients), clients.length * LIMIT);
  });

  it('keep the limits through a random schedule of failures', async () => {
    const random = seededRandom(chosenSeed);
    await using fleet = await Fleet.start();
    const clients = Array.from({ length: 10 }, (_, i) => `client-${i}`);
    // The fewer requests, the more failures happen before the limits are reached.
    fleet.startLoad(clients, 150);
    // Most additional requests of one client after each failure.
    let excess = 0;
    const schedule: string[] = [];
    for (let failures = 0; failures < 4; failures++) {
      const relay = fleet.relays[random.below(3)] ?? fleet.relays[0];
      const failure = ['restart', 'flush', 'partition'][random.below(3)];
      schedule.push(String(failure));
      if (failure === 'restart') {
        await fleet.redis.kill9();
        await sleep(random.below(1_000));
        await fleet.redis.restart();
        excess += 4;
      } else if (failure === 'flush') {
        await fleet.redis.cli('FLUSHALL');
        excess += 2;
      } else {
        // The instance uses its share of the limit, and the others cannot know it.
        relay?.cut();
        await sleep(random.below(3_000));
        relay?.restore();
        excess += LIMIT / 3;
      }
      await sleep(random.below(1_500));
    }
    await fleet.recovered();
    await fleet.denies(clients);
    const most = Math.max(...clients.map((client) => fleet.total([client])));
    assert.ok(
      most <= LIMIT + excess,
      `SLUICE_SEED=${chosenSeed} (${schedule.join(', ')}): ${most} requests allowed`,
    );
  });
});
