import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Member, Membership } from '../../../src/cluster/cluster.ts';
import { systemClock } from '../../../src/core/clock.ts';
import { StoreError } from '../../../src/core/errors.ts';
import { silentLogger } from '../../../src/core/logger.ts';
import { silentTelemetry } from '../../../src/core/telemetry.ts';
import { Ledger, partitionOf } from '../../../src/sharing/leaders/ledger.ts';
import { PeerLink } from '../../../src/sharing/leaders/peer-link.ts';
import type { PeerRunnerOptions } from '../../../src/sharing/leaders/peer-store.ts';
import { PeerRunner } from '../../../src/sharing/leaders/peer-store.ts';
import type { Json } from '../../../src/sharing/leaders/types.ts';
import type { LuaScript } from '../../../src/sharing/redis/lua-script.ts';
import { loadScript } from '../../../src/sharing/redis/lua-script.ts';
import { RedirectedError } from '../../../src/sharing/redis/redis-errors.ts';
import type { Instance } from '../../cluster/wire/instances.ts';
import { startInstance } from '../../cluster/wire/instances.ts';

const SINGLE = loadScript('check_single');
const PEEK = loadScript('peek');
const TEN_A_DAY = [10, 86_400_000, 2];

type Holdings = PeerRunnerOptions['holdings'];

/**
 * Decides on the partitions that a test assigns to it, and believes what the test says about the
 * others.
 */
class AssignedHoldings implements Holdings {
  /** By partition. */
  readonly held = new Set<number>();
  readonly holders = new Map<number, string>();
  readonly verified: string[] = [];
  claims: (partition: number) => Promise<void> | undefined = () => undefined;
  onVerify: (address: string) => void = () => {};
  holds(partition: number): boolean {
    return this.held.has(partition);
  }
  claim(partition: number): Promise<void> | undefined {
    return this.claims(partition);
  }
  holderOf(partition: number): string | undefined {
    return this.holders.get(partition);
  }
  redirected(partition: number, to: string): void {
    this.holders.set(partition, to);
  }
  async verify(address: string): Promise<void> {
    this.verified.push(address);
    this.onVerify(address);
  }
}

class TestMembership implements Membership {
  readonly self;
  peers: readonly Member[] = [];
  readonly visibleShare = 1;
  readonly isReached = true;
  constructor(self: Instance['self']) {
    this.self = self;
  }
  get all(): readonly Member[] {
    return this.peers;
  }
  receivedFrom(): void {}
  async verify(): Promise<void> {}
}

interface Runner {
  readonly instance: Instance;
  readonly address: string;
  readonly membership: TestMembership;
  readonly holdings: AssignedHoldings;
  readonly link: PeerLink;
  run(script: LuaScript, keys: string[], args: (string | number)[]): Promise<unknown>;
  readonly runner: PeerRunner;
}

async function startRunner(
  options: { address?: string; incarnation?: number } = {},
): Promise<Runner> {
  const instance = await startInstance('tcp', options);
  const membership = new TestMembership(instance.self);
  const holdings = new AssignedHoldings();
  const link = new PeerLink(instance.messenger.channel('random-leaders'));
  const ledger = new Ledger({
    clock: systemClock,
    telemetry: silentTelemetry,
    sharing: 'random-leaders',
    maxKeys: 1_000,
    memory: undefined,
  });
  const runner = new PeerRunner({
    logger: silentLogger,
    membership,
    link,
    holdings,
    ledger,
    clock: systemClock,
    timeoutMs: 50,
  });
  const { address } = instance.self;
  return { instance, address, membership, holdings, link, runner, run: runner.run.bind(runner) };
}

function meet(...runners: readonly Runner[]): void {
  for (const { membership } of runners) {
    const others = runners.filter((each) => each.membership !== membership);
    membership.peers = others.map(({ instance }) => ({
      ...instance.self,
      state: 'alive',
      since: 0,
    }));
  }
}

/** The first number of the reply to a check is the time. */
function remainingIn(reply: unknown): unknown {
  return (reply as number[]).slice(1).map((number) => number % 2 ** 52);
}

/** All `names` as counters of one limit. */
function counters(...names: readonly string[]): string[] {
  return names.map((name) => `limit:s:${name}`);
}

const isError =
  (code: StoreError['code'], isRedirected: boolean) =>
  (error: unknown): boolean =>
    error instanceof StoreError &&
    error.code === code &&
    error instanceof RedirectedError === isRedirected;

describe('calls of the strategy to the instance that decides', () => {
  const [key = ''] = counters('a');
  const partition = partitionOf(key);

  it('are executed here, or sent to the holder, all of one turn in one message', async () => {
    const [a, b] = [await startRunner(), await startRunner()];
    meet(a, b);
    for (const each of counters('a', 'b', 'c')) {
      a.holdings.holders.set(partitionOf(each), b.address);
      b.holdings.held.add(partitionOf(each));
    }
    const calls: Promise<unknown>[] = [];
    a.runner.together(() => {
      for (const each of counters('a', 'b', 'c')) calls.push(a.run(SINGLE, [each], TEN_A_DAY));
    });
    assert.deepEqual((await Promise.all(calls)).map(remainingIn), [[9], [9], [9]]);
    assert.deepEqual([a.instance.sent.length, b.instance.sent.length], [1, 1]);
    assert.deepEqual(remainingIn(await b.run(SINGLE, [key], TEN_A_DAY)), [8]);
    assert.equal(b.instance.sent.length, 1);
  });

  it('follow redirects, and remember them', async () => {
    const [a, b, c] = [await startRunner(), await startRunner(), await startRunner()];
    meet(a, b, c);
    a.holdings.holders.set(partition, b.address);
    b.holdings.holders.set(partition, c.address);
    c.holdings.held.add(partition);
    assert.deepEqual(remainingIn(await a.run(SINGLE, [key], TEN_A_DAY)), [9]);
    assert.equal(a.runner.nodeOf(partition), c.address);
  });

  it('end after two redirects if instances name each other', async () => {
    const [a, b, c] = [await startRunner(), await startRunner(), await startRunner()];
    meet(a, b, c);
    a.holdings.holders.set(partition, b.address);
    b.holdings.holders.set(partition, c.address);
    c.holdings.holders.set(partition, b.address);
    await assert.rejects(a.run(SINGLE, [key], TEN_A_DAY), isError('SLUICE_STORE_CONNECTION', true));
    assert.equal(a.instance.sent.length, 3);
  });

  it('wait for the claim of the asked instance, but not for long', async () => {
    const [a, b] = [await startRunner(), await startRunner()];
    meet(a, b);
    a.holdings.holders.set(partition, b.address);
    b.holdings.claims = async () => void b.holdings.held.add(partition);
    assert.deepEqual(remainingIn(await a.run(SINGLE, [key], TEN_A_DAY)), [9]);
    b.holdings.held.clear();
    b.holdings.claims = () => new Promise(() => {});
    await assert.rejects(a.run(SINGLE, [key], TEN_A_DAY), isError('SLUICE_STORE_CONNECTION', true));
    await assert.rejects(b.run(SINGLE, [key], TEN_A_DAY), isError('SLUICE_STORE_CONNECTION', true));
  });

  it('get a reply after an unexpected error', async () => {
    const [a, b] = [await startRunner(), await startRunner()];
    meet(a, b);
    a.holdings.holders.set(partition, b.address);
    b.holdings.claims = async () => {};
    b.holdings.holderOf = () => {
      throw new TypeError('unexpected');
    };
    await assert.rejects(a.run(SINGLE, [key], TEN_A_DAY), /unexpected/);
  });

  it('are not executed by the next process at the same address', async () => {
    const [a, b] = [await startRunner(), await startRunner({ incarnation: 2 })];
    meet(a, b);
    a.membership.peers = [{ address: b.address, incarnation: 1, state: 'alive', since: 0 }];
    a.holdings.holders.set(partition, b.address);
    b.holdings.held.add(partition);
    await assert.rejects(a.run(SINGLE, [key], TEN_A_DAY), isError('SLUICE_STORE_CONNECTION', true));
    assert.deepEqual(await b.run(PEEK, [key], [1, 's', ...TEN_A_DAY]), [0, 10, 0]);
  });

  it('may exceed the size of a message', async () => {
    const [a, b] = [await startRunner(), await startRunner()];
    meet(a, b);
    a.holdings.holders.set(partition, b.address);
    b.holdings.held.add(partition);
    const many = Array<string>(10_000).fill(key);
    const remaining = remainingIn(await a.run(SINGLE, many, [20_000, 86_400_000, 2])) as number[];
    assert.deepEqual([remaining.length, remaining.at(-1)], [10_000, 10_000]);
  });

  it('fail as not charged if the holder has stopped, and otherwise after a second', async () => {
    const [a, b] = [await startRunner(), await startRunner()];
    meet(a, b);
    a.holdings.holders.set(partition, b.address);
    b.link.on('call', () => null);
    await assert.rejects(a.run(SINGLE, [key], TEN_A_DAY), isError('SLUICE_STORE_TIMEOUT', false));
    a.holdings.onVerify = () => {
      a.membership.peers = [];
    };
    await assert.rejects(a.run(SINGLE, [key], TEN_A_DAY), isError('SLUICE_STORE_CONNECTION', true));
    assert.deepEqual(a.holdings.verified, [b.address, b.address]);
  });

  it('announce a reset to all peers', async () => {
    const [a, b] = [await startRunner(), await startRunner()];
    meet(a, b);
    const received = new Promise<Json>((resolve) => {
      b.link.on('reset', (_, body) => {
        resolve(body);
        return null;
      });
    });
    await a.run(loadScript('announce_reset'), ['resets', 'counters'], [key]);
    assert.deepEqual(await received, [key]);
  });

  it('ignore malformed messages', async () => {
    const [a, b] = [await startRunner(), await startRunner()];
    meet(a, b);
    a.holdings.holders.set(partition, b.address);
    b.holdings.held.add(partition);
    const { incarnation } = b.instance.self;
    const malformed: Json[] = [
      null,
      [incarnation],
      [incarnation, [1]],
      [incarnation, [['1', 'peek', [key], []]]],
    ];
    malformed.push([incarnation, [[1, 'peek', [1], []]]], [incarnation, [[1, 'peek', 'keys', []]]]);
    malformed.push([incarnation, [[1, 3, 0]]], [incarnation, [[1, 1, 0]]]);
    for (const body of malformed) a.link.send(b.address, 'call', body);
    assert.deepEqual(remainingIn(await a.run(SINGLE, [key], TEN_A_DAY)), [9]);
    assert.deepEqual(new Set(b.instance.rejected), new Set(['malformed']));
    await assert.rejects(
      a.run(SINGLE, [key], [10, 0, 0]),
      isError('SLUICE_STORE_CONNECTION', true),
    );
  });
});
