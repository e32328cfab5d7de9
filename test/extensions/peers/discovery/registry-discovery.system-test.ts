import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { systemClock } from '../../../../src/base/clock.ts';
import { StoreError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { PeerRegistry } from '../../../../src/extensions/peers/discovery/peer-registry.ts';
import type { RegistryStore } from '../../../../src/extensions/peers/discovery/registry-discovery.ts';
import {
  EtcdRegistryStore,
  RegistryDiscovery,
} from '../../../../src/extensions/peers/discovery/registry-discovery.ts';
import { EtcdClient } from '../../../../src/extensions/peers/etcd/etcd-client.ts';
import { RedisConnection } from '../../../../src/redis/connections/redis-connection.ts';
import { redisKeys } from '../../../../src/redis/redis-keys.ts';
import type { Etcd } from '../../../support/servers/etcd.ts';
import { startEtcd } from '../../../support/servers/etcd.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { NO_CREDENTIALS, startRedis } from '../../../support/servers/redis.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import { startRelay } from '../../../support/stand-ins/relay.ts';
import { eventually } from '../../../support/time/eventually.ts';
import type { Line } from '../etcd/candidates.ts';
import { accessTo, loggerTo } from '../etcd/candidates.ts';

const REGISTRATION_TTL_MS = 5_000;
/** Servers count whole milliseconds, by a clock of their own. */
const ROUNDING_MS = 10;

interface Instance {
  readonly address: string;
  readonly registry: RegistryDiscovery;
  /** The last reported list; undefined before the first one. */
  readonly found: () => readonly string[] | undefined;
  readonly log: readonly Line[];
  /** When the last confirmed registration was sent. Its lease has begun no earlier. */
  readonly renewedAt: () => number;
  /** Stops without deregistering, like a crash. Takes seconds, because its calls time out. */
  crash(): Promise<void>;
}

interface Server {
  kill9(): Promise<void>;
  restart(options?: { readonly empty?: boolean }): Promise<void>;
  freeze(): void;
  thaw(): void;
  stop(): Promise<void>;
  readonly port: number;
}

/** Connects one instance to the registry server at `port`. */
type Join = (port: number) => Promise<{ store: RegistryStore; close: () => void }>;

async function joinEtcd(port: number): ReturnType<Join> {
  const client = new EtcdClient({
    access: accessTo(`http://127.0.0.1:${port}`),
    clock: systemClock,
  });
  const store = new EtcdRegistryStore({ client, prefix: 'sluice' });
  return { store, close: () => client.close() };
}

async function joinRedis(port: number): ReturnType<Join> {
  const connection = new RedisConnection({
    address: { host: '127.0.0.1', port, database: 0 },
    access: NO_CREDENTIALS,
    timeoutMs: 1_000,
    clientName: 'test',
    clock: systemClock,
    logger: silentLogger,
  });
  await connection.start();
  const store = new PeerRegistry(connection, redisKeys('team'));
  return { store, close: () => connection.close() };
}

function registrySuite(source: string, startServer: () => Promise<Server>, join: Join): void {
  describe(`a registry in ${source}`, { concurrency: 1 }, () => {
    let server: Server;
    let closing: (() => Promise<void>)[] = [];
    before(async () => {
      server = await startServer();
    });
    after(() => server.stop());
    beforeEach(() => {
      closing = [];
    });
    afterEach(async () => {
      await Promise.all(closing.map((close) => close()));
    });

    const start = async (address: string): Promise<Instance> => {
      const relay = await startRelay(server.port);
      const { store, close } = await join(relay.port);
      const log: Line[] = [];
      let renewedAt = Number.NaN;
      const beat: RegistryStore['beat'] = async (...args) => {
        const sentAt = performance.now();
        const registrations = await store.beat(...args);
        renewedAt = sentAt;
        return registrations;
      };
      const registry = new RegistryDiscovery({
        source,
        store: { beat, leave: (own) => store.leave(own) },
        address,
        clock: systemClock,
        logger: loggerTo(log),
        errors: errorLogOf(loggerTo(log)),
      });
      let found: readonly string[] | undefined;
      await registry.start((addresses) => {
        found = addresses;
      });
      let crashed = false;
      closing.push(async () => {
        if (!crashed) await registry.stop();
        close();
        await relay[Symbol.asyncDispose]();
      });
      const crash = async (): Promise<void> => {
        crashed = true;
        relay.cut();
        await registry.stop();
      };
      return { address, registry, found: () => found, renewedAt: () => renewedAt, log, crash };
    };
    const all = (
      instances: readonly Instance[],
      ...addresses: readonly string[]
    ): Promise<unknown> =>
      eventually(`${addresses.join(' and ')} are found`, () =>
        instances.every(({ found }) => found()?.join() === addresses.join()),
      );

    it('instances meet, and vanish at a stop, or after their lease at a crash', async () => {
      const a = await start('10.0.0.1:7946');
      assert.deepEqual(a.found(), [a.address], 'immediately');
      const b = await start('10.0.0.2:7946');
      const c = await start('[fd00::3]:7946');
      await all([a, b, c], a.address, b.address, c.address);
      await b.registry.stop();
      const leftAt = performance.now();
      for (const { renewedAt, found } of [a, c]) {
        await eventually('the next heartbeat is answered', () => renewedAt() > leftAt);
        assert.deepEqual(found(), [a.address, c.address]);
      }
      const crashing = c.crash();
      await all([a], a.address);
      const sinceRenewalMs = performance.now() - c.renewedAt();
      assert.ok(sinceRenewalMs > REGISTRATION_TTL_MS - ROUNDING_MS, 'its lease has expired');
      await crashing;
      const again = await start(c.address);
      await all([a, again], a.address, c.address);
    });

    it('known peers are kept in an outage, until all have registered again', async () => {
      const instances = await Promise.all(['a:1', 'b:1', 'c:1'].map((address) => start(address)));
      await all(instances, 'a:1', 'b:1', 'c:1');
      const unexpected: string[] = [];
      for (const { found, address } of instances) {
        const timer = setInterval(() => {
          const now = found()?.join() ?? '';
          if (now !== 'a:1,b:1,c:1') unexpected.push(`${address} reported ${now}`);
        }, 5);
        closing.push(async () => clearInterval(timer));
      }
      server.freeze();
      await eventually('a message is logged', () => instances.every(({ log }) => log.length > 0));
      server.thaw();
      await eventually('a message is logged', () => instances.every(({ log }) => log.length > 1));
      await server.kill9();
      await server.restart({ empty: true });
      const late = await start('d:1');
      await eventually('all have registered again', () => late.found()?.length === 4);
      assert.deepEqual(
        unexpected.filter((line) => !line.endsWith('a:1,b:1,c:1,d:1')),
        [],
      );
      for (const { log } of instances) {
        assert.equal(
          log[0]?.message,
          `peers: registry in ${source} unavailable, keeping the last known instances`,
        );
        assert.equal(log[1]?.message, `peers: registry in ${source} available`);
      }
    });

    it('start and stop do not wait for a frozen server', async () => {
      server.freeze();
      const instance = await start('a:1');
      assert.equal(instance.found(), undefined);
      await instance.registry.stop();
      server.thaw();
    });
  });
}

it('start and stop together wait only seconds for a store that never replies', async () => {
  const clock = new VirtualClock();
  const silence = new Promise<never>(() => {});
  const registry = new RegistryDiscovery({
    source: 'redis',
    store: { beat: () => silence, leave: () => silence },
    address: 'a:1',
    clock,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
  });
  let hasStopped = false;
  const startAndStop = async (): Promise<void> => {
    await registry.start(() => {});
    await registry.stop();
    hasStopped = true;
  };

  const stopping = startAndStop();
  for (let ms = 0; ms < 12_000; ms += 100) {
    clock.advance(100);
    await nextIteration();
  }

  assert.ok(hasStopped);
  await stopping;
});

it('of two instances that register in etcd at once, at least one sees the other', async () => {
  await using etcd = await startEtcd();
  const names = ['a:1', 'b:1', 'c:1', 'd:1'];
  const joined = await Promise.all(names.map(() => joinEtcd(etcd.port)));
  const seen = await Promise.all(
    names.map(async (name, i) => (await joined[i]?.store.beat(name, 5_000))?.addresses),
  );
  for (const [i, a] of names.entries()) {
    for (const [j, b] of names.entries())
      assert.ok(seen[i]?.includes(b) || seen[j]?.includes(a), `${a} and ${b}`);
  }
  for (const { close } of joined) close();
});

describe('instances find each other', { concurrency: 2 }, () => {
  registrySuite('etcd', (): Promise<Etcd> => startEtcd(), joinEtcd);
  registrySuite('redis', (): Promise<Redis> => startRedis(), joinRedis);
});

describe('registry discovery', () => {
  it('sends a heartbeat each second, one at a time, and reports only changes', async () => {
    const clock = new VirtualClock();
    const heartbeats: string[] = [];
    let respond: (registered: { addresses: readonly string[]; joined: boolean }) => void = () => {};
    const store: RegistryStore = {
      beat: (address, ttlMs) => {
        heartbeats.push(`${address} ${ttlMs}`);
        return new Promise((resolve) => {
          respond = resolve;
        });
      },
      leave: () => Promise.reject(new StoreError('SLUICE_STORE_TIMEOUT', 'late')),
    };
    const found: string[] = [];
    const registry = new RegistryDiscovery({
      source: 'redis',
      store,
      address: 'a:1',
      clock,
      logger: silentLogger,
      errors: errorLogOf(silentLogger),
    });
    const started = registry.start((addresses) => void found.push(addresses.join()));
    respond({ addresses: ['b:1', 'a:1'], joined: true });
    await started;
    clock.advance(2_500);
    assert.deepEqual(heartbeats, ['a:1 5000', 'a:1 5000'], 'the second is still pending');
    respond({ addresses: ['a:1', 'b:1'], joined: false });
    await new Promise(setImmediate);
    clock.advance(600);
    assert.equal(heartbeats.length, 3);
    respond({ addresses: ['a:1'], joined: false });
    await new Promise(setImmediate);
    assert.deepEqual(found, ['a:1,b:1', 'a:1']);
    await registry.stop();
    clock.advance(5_000);
    assert.equal(heartbeats.length, 3);
  });
});
