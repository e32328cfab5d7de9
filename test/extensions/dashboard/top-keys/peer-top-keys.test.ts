/** Busiest keys of all peers, over real sockets and with arbitrary responses. */

import assert from 'node:assert/strict';
import { afterEach, describe, it } from 'node:test';
import fc from 'fast-check';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import type { PeerRejection } from '../../../../src/base/vocabulary/telemetry.ts';
import { SpaceSaving } from '../../../../src/extensions/dashboard/counting/space-saving.ts';
import { PeerTopKeys } from '../../../../src/extensions/dashboard/top-keys/peer-top-keys.ts';
import { writeTop } from '../../../../src/extensions/dashboard/top-keys/top-messages.ts';
import type { TopSummary } from '../../../../src/extensions/dashboard/top-keys/top-summary.ts';
import type {
  Channel,
  Member,
  MemberState,
  Receiver,
} from '../../../../src/extensions/peers/peer.ts';
import { startMessenger, stopInstances } from '../../../support/peers/messengers.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';

afterEach(stopInstances);

const NONE = new SpaceSaving(1).summary();

function counted(counts: Readonly<Record<string, number>>): TopSummary {
  const requested = new SpaceSaving(256);
  for (const [key, count] of Object.entries(counts))
    for (let i = 0; i < count; i++) requested.add(key);
  return { seconds: 60, requested: requested.summary(), denied: NONE, used: NONE };
}

const member = (address: string, state: MemberState = 'alive'): Member => ({
  address,
  incarnation: 1,
  state,
  since: 0,
});

function membership(self: string, all: readonly Member[]) {
  return {
    self: { address: self, incarnation: 1 },
    all,
    peers: all.filter(({ state }) => state === 'alive' || state === 'suspect'),
    visibleShare: 1,
    isReached: true,
    receivedFrom: () => {},
    verify: async () => {},
  };
}

/** An instance that requests the busiest keys. `request` responds for its peers. */
function setup(
  all: readonly Member[],
  request: (to: string) => Promise<Uint8Array>,
  own?: TopSummary,
) {
  const clock = new VirtualClock();
  const refused: PeerRejection[] = [];
  let receiver: Receiver | undefined;
  const channel: Channel = {
    maxPayload: 1_000,
    maxRequest: 4 << 20,
    send: () => assert.fail('no message is expected'),
    request,
    receive: (to) => {
      receiver = to;
    },
  };
  const top = new PeerTopKeys({
    errors: errorLogOf(silentLogger),
    clock,
    channel,
    membership: membership('self:1', all),
    telemetry: { peerMessageRejected: (reason) => void refused.push(reason) },
    host: 'here',
    own: (limit) => (limit === 'l' ? own : undefined),
  });
  const respondTo = (bytes: Uint8Array): Uint8Array => {
    assert.ok(receiver !== undefined);
    return receiver.request({ address: 'b:1', incarnation: 1 }, bytes);
  };
  return { top, clock, refused, respondTo };
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe('the busiest keys of all instances', () => {
  it('are added up over real sockets, listing peers that are down or lack the limit', async () => {
    const instances = [
      await startMessenger('udp'),
      await startMessenger('udp'),
      await startMessenger('udp'),
      await startMessenger('udp'),
    ];
    const addresses = instances.map(({ self }) => self.address);
    const [a = '', , , d = ''] = addresses;
    const all = [
      ...addresses.map((address) => member(address)),
      member('gone:1', 'gone'),
      member('dead:1', 'dead'),
    ];
    const tops = instances.map(({ messenger, self }, i) => {
      const others = all.filter(({ address }) => address !== self.address);
      const own = i === 3 ? undefined : counted({ alice: 10 * (i + 1), bob: i });
      return new PeerTopKeys({
        errors: errorLogOf(silentLogger),
        clock: systemClock,
        channel: messenger.channel('top'),
        membership: membership(self.address, others),
        telemetry: { peerMessageRejected: () => assert.fail('no refusal is expected') },
        host: `host-${i}`,
        own: (limit) => (limit === 'l' ? own : undefined),
      });
    });
    const found = await tops[0]?.collect('l');
    assert.deepEqual(found?.requested.keys, [
      { key: 'alice', count: 60, error: 0 },
      { key: 'bob', count: 3, error: 0 },
    ]);
    assert.deepEqual(
      found.instances.map(({ id, host }) => `${id} ${host}`).sort(),
      [`${a} host-0`, `${addresses[1]} host-1`, `${addresses[2]} host-2`].sort(),
    );
    assert.deepEqual([...found.missing].sort(), [d, 'dead:1'].sort());
    assert.deepEqual(
      instances.flatMap(({ rejected }) => rejected),
      [],
    );
    assert.ok(
      instances.every(({ counted: messages }) => messages.every(([traffic]) => traffic === 'top')),
    );
  });

  it('are returned after a timeout, without the peers that did not respond', async () => {
    const { top, clock } = setup(
      [member('slow:1'), member('quick:1'), member('broken:1')],
      (to) => {
        if (to === 'broken:1') return Promise.reject(new Error('away'));
        return to === 'slow:1'
          ? new Promise(() => {})
          : Promise.resolve(Buffer.from(writeTop({ host: 'q', ...counted({ x: 3 }) })));
      },
      counted({ x: 1 }),
    );
    const collecting = top.collect('l');
    await settled();
    clock.advance(1_500);
    const found = await collecting;
    assert.deepEqual(found.requested.keys, [{ key: 'x', count: 4, error: 0 }]);
    assert.deepEqual(found.missing, ['slow:1', 'broken:1']);
  });

  it('are requested once for all callers, from 32 peers at a time and 256 in total', async () => {
    let [under, most, requested] = [0, 0, 0];
    const { top } = setup(
      Array.from({ length: 1_000 }, (_, i) => member(`h${i}:1`)),
      async () => {
        requested++;
        most = Math.max(most, ++under);
        await settled();
        under--;
        return Buffer.from(writeTop({ host: 'h', ...counted({ x: 1 }) }));
      },
    );
    const [one, other] = await Promise.all([top.collect('l'), top.collect('l')]);
    assert.equal(one, other);
    assert.deepEqual(
      [most, requested, one.instances.length, one.missing.length],
      [32, 256, 256, 744],
    );
    assert.equal(one.requested.keys[0]?.count, 256);
  });

  it('are requested from suspected peers last', async () => {
    const order: string[] = [];
    const { top } = setup([member('s:1', 'suspect'), member('a:1')], (to) => {
      order.push(to);
      return Promise.resolve(Buffer.from(''));
    });
    await top.collect('l');
    assert.deepEqual(order, ['a:1', 's:1']);
  });
});

describe('an invalid response', () => {
  const resultOf = async (bytes: Uint8Array) => {
    const { top, refused } = setup([member('b:1')], () => Promise.resolve(bytes));
    const found = await top.collect('l');
    return { found, refused };
  };
  const valid = writeTop({ host: 'h', ...counted({ x: 1 }) });

  for (const [what, message] of [
    ['an older version', '[1,"h",1,[0,[["x",1,0]]],[0,[]],[0,[]]]'],
    ['a newer version', valid.replace('"version":2', '"version":3')],
  ] as const) {
    it(`has ${what}: the peer is listed as missing, and nothing counts as refused`, async () => {
      const { found, refused } = await resultOf(Buffer.from(message));
      assert.deepEqual([found.instances, found.missing, refused], [[], ['b:1'], []]);
    });
  }

  for (const [what, message] of [
    ['is cut short', valid.slice(0, -1)],
    ['has a key with a terminal escape code', valid.replace('"x"', '"\\u001b[2J"')],
    ['has a host name with a terminal escape code', valid.replace('"h"', '"\\u001b[2J"')],
    ['has an empty key', valid.replace('"x"', '""')],
  ] as const) {
    it(`${what}: the peer is listed as missing, and its response counts as refused`, async () => {
      const { found, refused } = await resultOf(Buffer.from(message));
      assert.deepEqual([found.instances, found.missing, refused], [[], ['b:1'], ['malformed']]);
    });
  }

  it('is never used and never throws', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.oneof(
          fc.uint8Array(),
          fc.json().map((text) => Buffer.from(text)),
        ),
        async (bytes) => {
          const { found } = await resultOf(bytes);
          assert.deepEqual([found.instances, found.missing], [[], ['b:1']]);
        },
      ),
    );
  });
});

describe('a request', () => {
  it('returns its own counts, or nothing if the limit does not exist', () => {
    const own = counted({ x: 2 });
    const { respondTo } = setup([], () => assert.fail('no request is expected'), own);
    assert.equal(String(respondTo(Buffer.from('l'))), writeTop({ host: 'here', ...own }));
    assert.equal(respondTo(Buffer.from('other')).length, 0);
  });
});
