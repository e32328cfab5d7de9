/**
 * Instances behind a real HAProxy are reloaded, replaced, added and removed under load, without any
 * effect on clients. The test needs an idle machine, because HAProxy must notice each shutdown
 * within `shutdownDelay`.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import { freePort } from '../support/machine/free-port.ts';
import type { BalancedServer, Haproxy } from '../support/servers/haproxy.ts';
import { startHaproxy } from '../support/servers/haproxy.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { ENDLESS } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE, PATIENCE_MS } from '../support/time/patience.ts';
import { RollingLoad, Service } from './rolling-load.ts';

/** Key `early` is exhausted before the changes, key `late` after them. */
const EARLY = 15;
const LATE = 600;
const PER_SECOND = 100;
const INTERVAL_MS = 50;
const CHECK_EVERY_MS = 100;
const WAIT = { every: 20 } as const;

interface Slot extends BalancedServer {
  readonly peerPort: number;
}

async function makeSlot(name: string): Promise<Slot> {
  return { name, port: await freePort(), adminPort: await freePort(), peerPort: await freePort() };
}

function configOf(slot: Slot, redisUrl: string, upstreams: readonly string[]): object {
  const limit = { key: 'header:x-api-key', algorithm: 'fixed-window', rate: `${EARLY}/${ENDLESS}` };
  const overrides = [{ key: 'late', rate: `${LATE}/${ENDLESS}` }];
  return {
    listen: `127.0.0.1:${slot.port}`,
    admin: { listen: `127.0.0.1:${slot.adminPort}` },
    log: { level: 'warn', access: 'off' },
    // Several times what HAProxy needs to detect a change, and a short grace period for its idle
    // connections.
    shutdownDelay: '1500ms',
    shutdownTimeout: '4s',
    redis: { url: redisUrl, keyPrefix: 'shop', timeout: PATIENCE },
    peers: {
      listen: `127.0.0.1:${slot.peerPort}`,
      interval: `${INTERVAL_MS}ms`,
      discovery: { registry: 'redis' },
    },
    upstreams: { app: { servers: upstreams } },
    routes: [
      { name: 'exact', match: { path: '/exact' }, upstream: 'app', limits: ['exact'] },
      { name: 'meshed', match: { path: '/meshed' }, upstream: 'app', limits: ['meshed'] },
      { name: 'free', match: { path: '/free/*' }, upstream: 'app' },
    ],
    limits: {
      exact: { ...limit, overrides, sharing: 'redis' },
      meshed: { ...limit, overrides, sharing: 'mesh' },
    },
  };
}

/**
 * The instances behind the load balancer, each in a fixed position, and the counts of those that
 * have stopped.
 */
class Fleet {
  readonly #haproxy: Haproxy;
  readonly #load: RollingLoad;
  readonly #service: Service;
  readonly #config: (slot: Slot) => object;
  readonly #running = new Map<Slot, Gateway>();
  readonly counted = { allowed: 0, denied: 0, error: 0 };

  constructor(
    haproxy: Haproxy,
    load: RollingLoad,
    service: Service,
    config: (slot: Slot) => object,
  ) {
    this.#haproxy = haproxy;
    this.#load = load;
    this.#service = service;
    this.#config = config;
  }

  get gateways(): readonly Gateway[] {
    return [...this.#running.values()];
  }

  async add(slot: Slot): Promise<void> {
    this.#running.set(slot, await startAsChildProcess({ config: this.#config(slot) }));
    await eventually(
      `${slot.name} is up`,
      async () => (await this.#haproxy.stats(slot.name)).up,
      WAIT,
    );
  }

  /**
   * Sends SIGTERM while a request is in progress that ends only when the load balancer has removed
   * the instance.
   */
  async remove(slot: Slot): Promise<void> {
    const gateway = this.#running.get(slot);
    assert.ok(gateway !== undefined);
    const held = this.#load.hold(slot.name);
    await eventually('it is in progress', () => this.#service.holds(slot.name), WAIT);
    gateway.signal('SIGTERM');
    await eventually(
      `${slot.name} gets no more requests`,
      async () => {
        const { up, current } = await this.#haproxy.stats(slot.name);
        return (
          !up &&
          current === 1 &&
          (await metric(gateway.adminUrl, /^sluice_requests_in_flight /)) === 1
        );
      },
      WAIT,
    );
    // The metrics now include all requests but the held one.
    await this.#count(gateway);
    this.counted.allowed += 1;
    this.#service.release(slot.name);
    await held;
    const { code } = await eventually(`${slot.name} has ended`, () => gateway.exit(), WAIT);
    assert.deepEqual([code, gateway.stderrWithoutGreeting()], [0, '']);
    this.#running.delete(slot);
    await gateway.stop();
  }

  /** After the last response has been read, the remaining requests are counted within a moment. */
  async countRest(): Promise<void> {
    for (const gateway of this.gateways) {
      await eventually(
        'idle',
        async () => (await metric(gateway.adminUrl, /^sluice_requests_in_flight /)) === 0,
        WAIT,
      );
      await this.#count(gateway);
    }
  }

  async stop(): Promise<readonly (number | null)[]> {
    return Promise.all(this.gateways.map((gateway) => gateway.stop()));
  }

  async #count(gateway: Gateway): Promise<void> {
    for (const outcome of ['allowed', 'denied', 'error'] as const) {
      const pattern = new RegExp(`^sluice_requests_total\\{.*outcome="${outcome}"`);
      // Two instances stop at the same time, so read the sum only after the wait.
      const counted = await metric(gateway.adminUrl, pattern);
      this.counted[outcome] += counted;
    }
  }
}

describe('behind HAProxy, under load', () => {
  it('a reload, a rolling restart and scaling lose no request and no count', async (t) => {
    await using redis = await startRedis();
    const service = new Service();
    await using first = await startUpstream(service.handle);
    await using second = await startUpstream(service.handle);
    const slots = await Promise.all(['one', 'two', 'three', 'four'].map(makeSlot));
    const [one, two, three, four] = slots;
    assert.ok(one && two && three && four);
    await using haproxy = await startHaproxy(slots, CHECK_EVERY_MS);
    const load = new RollingLoad(haproxy.url);
    let upstreams = [first.url];
    const fleet = new Fleet(haproxy, load, service, (slot) => configOf(slot, redis.url, upstreams));
    t.after(async () => {
      for (const { name } of slots) service.release(name);
      await load.close();
      await fleet.stop();
    });
    await eventually('the server is down', async () => !(await haproxy.stats('four')).up, WAIT);
    await Promise.all([fleet.add(one), fleet.add(two), fleet.add(three)]);

    load.start(PER_SECOND);
    const usedUp = () =>
      ['/exact', '/meshed'].every((path) => load.countAllowed(path, 'early') >= EARLY);
    await eventually('the first key has used up its limits', usedUp, WAIT);

    upstreams = [first.url, second.url];
    for (const [i, gateway] of fleet.gateways.entries()) {
      const slot = slots[i];
      assert.ok(slot !== undefined && gateway.configFile !== undefined);
      writeFileSync(gateway.configFile, JSON.stringify(configOf(slot, redis.url, upstreams)));
      gateway.signal('SIGHUP');
      const reloaded = /^sluice_config_reloads_total\{result="success"\} /;
      await eventually(
        'it has reloaded',
        async () => (await metric(gateway.adminUrl, reloaded)) === 1,
        WAIT,
      );
    }
    for (const slot of [one, two]) {
      await fleet.remove(slot);
      await fleet.add(slot);
    }
    // The third instance is replaced too. Meanwhile, the fleet grows from two to four and shrinks
    // to two again.
    await fleet.remove(three);
    await Promise.all([fleet.add(three), fleet.add(four)]);
    await Promise.all([fleet.remove(one), fleet.remove(two)]);
    await load.stop();

    await Promise.all([useUp(load, '/exact'), useUp(load, '/meshed')]);
    await fleet.countRest();
    const lastCodes = await fleet.stop();

    assert.deepEqual(load.failures, []);
    assert.deepEqual(lastCodes, [0, 0]);
    assert.ok(second.requests > 0, 'the reload added the second server');
    for (const { name } of slots) {
      const { connectionErrors, responseErrors } = await haproxy.stats(name);
      assert.deepEqual(
        { name, connectionErrors, responseErrors },
        { name, connectionErrors: 0, responseErrors: 0 },
      );
    }
    const clientSaw = {
      allowed: load.seen.filter(({ status }) => status === 200).length,
      denied: load.seen.filter(({ status }) => status === 429).length,
      error: 0,
    };
    assert.deepEqual(fleet.counted, clientSaw);

    for (const [key, limit] of [
      ['early', EARLY],
      ['late', LATE],
    ] as const) {
      const exact = load.countAllowed('/exact', key);
      assert.equal(exact, limit, `redis, ${key}`);
      const meshed = load.countAllowed('/meshed', key);
      // How far `mesh` can exceed its limit is proven in virtual time.
      t.diagnostic(`${key}: redis ${exact}, mesh ${meshed} of ${limit}`);
      assert.ok(meshed >= limit, `mesh, ${key}: ${meshed} of ${limit}`);
    }
    t.diagnostic(`${clientSaw.allowed} allowed, ${clientSaw.denied} denied, 0 failed`);
  });
});

/** Sends requests until the limit is reached, and some more. */
async function useUp(load: RollingLoad, path: string): Promise<void> {
  const deadline = performance.now() + PATIENCE_MS;
  for (let more = 0; more < 20 && performance.now() < deadline; ) {
    if (load.countAllowed(path, 'late') >= LATE) more++;
    await load.ask(path, 'late');
    await sleep(2);
  }
}
