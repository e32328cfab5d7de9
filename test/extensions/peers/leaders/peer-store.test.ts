/** The way of an operation to the leader of its partition, over real connections. */
import assert from 'node:assert/strict';
import { afterEach, describe, it } from 'node:test';
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { StoreError } from '../../../../src/base/errors.ts';
import type { Json } from '../../../../src/base/json-readers.ts';
import { listOf } from '../../../../src/base/json-readers.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { RedirectedError, wasNotExecuted } from '../../../../src/base/vocabulary/store-errors.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { Ledger, partitionOf } from '../../../../src/extensions/peers/leaders/ledger.ts';
import type { PeerStoreOptions } from '../../../../src/extensions/peers/leaders/peer-store.ts';
import { PeerStore } from '../../../../src/extensions/peers/leaders/peer-store.ts';
import { PeerLink } from '../../../../src/extensions/peers/leaders/wire/peer-link.ts';
import type { Channel, Member, Membership } from '../../../../src/extensions/peers/peer.ts';
import type { TestMessenger } from '../../../support/peers/messengers.ts';
import { startMessenger, stopInstances } from '../../../support/peers/messengers.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import { PATIENCE_MS } from '../../../support/time/patience.ts';

afterEach(stopInstances);

const TEN_A_DAY: Policy = {
  algorithm: 'sliding-window',
  limit: 10,
  windowMs: 86_400_000,
};

/** For a peer that a test expects to give up. A busy machine can exceed it in any other step. */
const SHORT_TIMEOUT_MS = 50;

type Leadership = PeerStoreOptions['leadership'];

/**
 * Decides on the partitions that a test assigns to it, and believes what the test says about the
 * others.
 */
class AssignedLeadership implements Leadership {
  /** By partition. */
  readonly held = new Set<number>();
  readonly leaders = new Map<number, string>();
  readonly verified: string[] = [];
  claims: (partition: number) => Promise<void> | undefined = () => undefined;
  onVerify: (address: string) => void = () => {};
  leads(partition: number): boolean {
    return this.held.has(partition);
  }
  claim(partition: number): Promise<void> | undefined {
    return this.claims(partition);
  }
  leaderOf(partition: number): string | undefined {
    return this.leaders.get(partition);
  }
  redirected(partition: number, to: string): void {
    this.leaders.set(partition, to);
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
  constructor(self: TestMessenger['self']) {
    this.self = self;
  }
  get all(): readonly Member[] {
    return this.peers;
  }
  receivedFrom(): void {}
  async verify(): Promise<void> {}
}

interface TestPeer {
  readonly instance: TestMessenger;
  readonly address: string;
  readonly membership: TestMembership;
  readonly leadership: AssignedLeadership;
  readonly link: PeerLink;
  readonly store: PeerStore;
}

/** Lowers the size limits of a channel, so that a test needs no megabytes to reach them. */
function narrowed(channel: Channel, maxBytes: number): Channel {
  return {
    ...channel,
    maxPayload: maxBytes / 2,
    maxRequest: maxBytes,
    async request(to, payload) {
      if (payload.length > maxBytes) throw new RangeError('the request is too large');
      return channel.request(to, payload);
    },
  };
}

async function startPeer(
  options: { address?: string; incarnation?: number; maxBytes?: number; timeoutMs?: number } = {},
): Promise<TestPeer> {
  const instance = await startMessenger('tcp', options);
  const membership = new TestMembership(instance.self);
  const leadership = new AssignedLeadership();
  const { maxBytes } = options;
  const channel = instance.messenger.channel('random-leaders');
  const link = new PeerLink(maxBytes === undefined ? channel : narrowed(channel, maxBytes));
  const ledger = new Ledger({
    clock: systemClock,
    telemetry: silentTelemetry,
    sharing: 'random-leaders',
    maxKeys: 1_000,
    memory: undefined,
  });
  const store = new PeerStore({
    errors: errorLogOf(silentLogger),
    membership,
    link,
    leadership,
    ledger,
    clock: systemClock,
    timeoutMs: options.timeoutMs ?? PATIENCE_MS,
  });
  const { address } = instance.self;
  return { instance, address, membership, leadership, link, store };
}

function meet(...peers: readonly TestPeer[]): void {
  for (const { membership } of peers) {
    const others = peers.filter((each) => each.membership !== membership);
    membership.peers = others.map(({ instance }) => ({
      ...instance.self,
      state: 'alive',
      since: 0,
    }));
  }
}

/** Checks one unit of each counter, and resolves with the units that remain after each check. */
async function charge(
  { store }: TestPeer,
  keys: readonly string[],
  policy = TEN_A_DAY,
): Promise<number[]> {
  const groups = keys.map((counter) => ({
    checks: [{ counter, policy, cost: 1, shadow: false }],
    permits: undefined,
    leases: undefined,
  }));
  const replies = await store.check(groups);
  return replies.flatMap(({ decisions }) => decisions.map(({ remaining }) => remaining));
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

  it('are executed here, or sent to the leader, all of one iteration in one message', async () => {
    const a = await startPeer();
    const b = await startPeer();
    meet(a, b);
    for (const each of counters('a', 'b', 'c')) {
      a.leadership.leaders.set(partitionOf(each), b.address);
      b.leadership.held.add(partitionOf(each));
    }
    const calls: Promise<unknown>[] = [];
    a.store.together(() => {
      for (const each of counters('a', 'b', 'c')) calls.push(charge(a, [each]));
    });
    assert.deepEqual(await Promise.all(calls), [[9], [9], [9]]);
    assert.deepEqual([a.instance.sent.length, b.instance.sent.length], [1, 1]);
    assert.deepEqual(await charge(b, [key]), [8]);
    assert.equal(b.instance.sent.length, 1);
  });

  it('follow redirects, and remember them', async () => {
    const a = await startPeer();
    const b = await startPeer();
    const c = await startPeer();
    meet(a, b, c);
    a.leadership.leaders.set(partition, b.address);
    b.leadership.leaders.set(partition, c.address);
    c.leadership.held.add(partition);
    assert.deepEqual(await charge(a, [key]), [9]);
    assert.equal(a.store.nodeOf(partition), c.address);
  });

  it('end after two redirects if instances name each other', async () => {
    const a = await startPeer();
    const b = await startPeer();
    const c = await startPeer();
    meet(a, b, c);
    a.leadership.leaders.set(partition, b.address);
    b.leadership.leaders.set(partition, c.address);
    c.leadership.leaders.set(partition, b.address);
    await assert.rejects(charge(a, [key]), isError('SLUICE_STORE_CONNECTION', true));
    assert.equal(a.instance.sent.length, 3);
  });

  it('wait for the claim of the asked instance, but not for long', async () => {
    const a = await startPeer();
    const b = await startPeer({ timeoutMs: SHORT_TIMEOUT_MS });
    meet(a, b);
    a.leadership.leaders.set(partition, b.address);
    b.leadership.claims = async () => void b.leadership.held.add(partition);
    assert.deepEqual(await charge(a, [key]), [9]);
    b.leadership.held.clear();
    b.leadership.claims = () => new Promise(() => {});
    await assert.rejects(charge(a, [key]), isError('SLUICE_STORE_CONNECTION', true));
    await assert.rejects(charge(b, [key]), isError('SLUICE_STORE_CONNECTION', true));
  });

  it('get a reply after an unexpected error', async () => {
    const a = await startPeer();
    const b = await startPeer();
    meet(a, b);
    a.leadership.leaders.set(partition, b.address);
    b.leadership.claims = async () => {};
    b.leadership.leaderOf = () => {
      throw new TypeError('unexpected');
    };
    await assert.rejects(charge(a, [key]), /unexpected/);
  });

  it('are not executed by the next process at the same address', async () => {
    const a = await startPeer();
    const b = await startPeer({ incarnation: 2 });
    meet(a, b);
    a.membership.peers = [{ address: b.address, incarnation: 1, state: 'alive', since: 0 }];
    a.leadership.leaders.set(partition, b.address);
    b.leadership.held.add(partition);
    await assert.rejects(charge(a, [key]), isError('SLUICE_STORE_CONNECTION', true));
    const view = await b.store.peek({ counter: key, policy: TEN_A_DAY });
    assert.deepEqual(view, { present: false, remaining: 10, resetMs: 0 });
  });

  it('may exceed the size of a message', async () => {
    const a = await startPeer();
    const b = await startPeer();
    meet(a, b);
    a.leadership.leaders.set(partition, b.address);
    b.leadership.held.add(partition);
    const many = Array<string>(10_000).fill(key);
    const remaining = await charge(a, many, { ...TEN_A_DAY, limit: 20_000 });
    assert.deepEqual([remaining.length, remaining.at(-1)], [10_000, 10_000]);
  });

  it('are split if they, or their answers, exceed the size of a request', async () => {
    const a = await startPeer({ maxBytes: 2_000 });
    const b = await startPeer({ maxBytes: 1_000 });
    meet(a, b);
    a.leadership.leaders.set(partition, b.address);
    b.leadership.held.add(partition);
    const policy = { ...TEN_A_DAY, limit: 100 };

    const calls = Array.from({ length: policy.limit }, () => charge(a, [key], policy));

    const remaining = (await Promise.all(calls)).flat().sort((first, second) => first - second);
    assert.deepEqual(remaining, [...calls.keys()], 'each call is charged exactly once');
  });

  it('fail as not executed if they are canceled', async (t) => {
    const a = await startPeer({ timeoutMs: SHORT_TIMEOUT_MS });
    const b = await startPeer();
    meet(a, b);
    a.leadership.leaders.set(partition, b.address);
    const send = t.mock.method(a.link, 'send');
    send.mock.mockImplementationOnce(() => {});
    await assert.rejects(charge(a, [key]), wasNotExecuted);
  });

  it('fail as possibly executed if the leader stops', async () => {
    const a = await startPeer();
    const b = await startPeer();
    meet(a, b);
    a.leadership.leaders.set(partition, b.address);
    b.link.on('call', () => null);
    a.leadership.onVerify = () => {
      a.membership.peers = [];
    };
    const interrupted = charge(a, [key]);
    await assert.rejects(interrupted, isError('SLUICE_STORE_CONNECTION', true));
    await assert.rejects(interrupted, (error) => !wasNotExecuted(error));
    assert.deepEqual(a.leadership.verified, [b.address]);
  });

  it('announce a reset to all peers', async () => {
    const a = await startPeer();
    const b = await startPeer();
    meet(a, b);
    const received = new Promise<Json>((resolve) => {
      b.link.on('reset', (_, body) => {
        resolve(body);
        return null;
      });
    });
    await a.store.announceReset({ counter: key, at: 1_000 });
    assert.deepEqual(await received, [key, 1_000]);
  });

  it('charge nothing if a part of their request is malformed', async () => {
    const a = await startPeer();
    const b = await startPeer();
    meet(a, b);
    b.leadership.held.add(partition);
    const valid: Json[] = [key, 'l', 10, 86_400_000, 0, 1, false];
    const malformedChecks = [
      valid.with(0, 1),
      valid.with(1, 'x'),
      valid.with(2, 0),
      valid.with(3, 0),
      valid.with(4, -1),
      valid.with(5, -1),
      valid.with(5, '1'),
      valid.with(6, 0),
      valid.slice(0, -1),
      [...valid, 5, 0, 1],
    ];
    const calls: Json[] = [
      ...malformedChecks.map((check, serial) => [serial, 'check', [[valid], [check]]]),
      [100, 'check', []],
      [101, 'unknown', [key]],
      [102, 'settle', [['renew', key, 'l', 10, 86_400_000, 0, 'permit']]],
      [103, 'restore', [[key, 'l', 10, 86_400_000, 0, 1, 10, 7]]],
    ];
    const answered = Promise.withResolvers<Json>();
    a.link.on('call', (_, body) => {
      answered.resolve(body);
      return null;
    });

    a.link.send(b.address, 'call', [b.instance.self.incarnation, calls, []]);

    const [, , answers] = listOf(await answered.promise);
    const results = listOf(answers).map((answer) => listOf(answer)[1]);
    assert.deepEqual(results, Array(calls.length).fill('failed'));
    assert.deepEqual(await charge(b, [key]), [9]);
  });

  it('ignore malformed messages', async () => {
    const a = await startPeer();
    const b = await startPeer();
    meet(a, b);
    a.leadership.leaders.set(partition, b.address);
    b.leadership.held.add(partition);
    const { incarnation } = b.instance.self;
    const malformed: Json[] = [
      null,
      [incarnation],
      [incarnation, [1], []],
      [incarnation, [['1', 'peek', [key]]], []],
      [incarnation, [[1, 2, [key]]], []],
      [incarnation, [[1, 'peek']], []],
      [incarnation, [], [[1, 'unknown', 0]]],
      [incarnation, [], [[1, 'moved', 0]]],
    ];
    for (const body of malformed) a.link.send(b.address, 'call', body);
    assert.deepEqual(await charge(a, [key]), [9]);
    assert.deepEqual(new Set(b.instance.rejected), new Set(['malformed']));
    await assert.rejects(
      charge(a, [key], { ...TEN_A_DAY, limit: 0 }),
      isError('SLUICE_STORE_CONNECTION', true),
    );
  });
});
