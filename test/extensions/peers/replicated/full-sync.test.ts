import assert from 'node:assert/strict';
import { it } from 'node:test';
import { seededRandom } from '../../../../src/base/random.ts';
import { VirtualClock } from '../../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import type { Receiver } from '../../../../src/extensions/peers/peer.ts';
import { MeshStrategy } from '../../../../src/extensions/peers/replicated/mesh-strategy.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { CODEC, NetMembership } from '../../../support/stand-ins/peer-net.ts';

/**
 * Recorded before the first release, because instances of different versions run together during a
 * rolling upgrade.
 */
it('a full sync has the recorded bytes', async () => {
  const self = { address: '10.0.0.1:7946', incarnation: 1 };
  const peer = { address: '10.0.0.2:7946', incarnation: 2, state: 'alive', since: 0 } as const;
  const requests: string[] = [];
  let receiver: Receiver | undefined;
  const strategy = new MeshStrategy({
    clock: new VirtualClock(1_700_000_040_000),
    random: seededRandom(1),
    channel: {
      maxPayload: 1_200,
      maxRequest: 65_536,
      send: () => {},
      request: async (_to, payload) => {
        requests.push(Buffer.from(payload).toString('hex'));
        return Buffer.from('ffffffff', 'hex');
      },
      receive: (it) => {
        receiver = it;
      },
    },
    membership: Object.assign(new NetMembership(self), { peers: [peer] }),
    telemetry: silentTelemetry,
    codec: CODEC,
    intervalMs: 100,
    maxKeys: 100,
  });
  const policy = { algorithm: 'fixed-window', limit: 10, windowMs: 60_000 } as const;
  strategy.reserve([{ ...check(policy), counter: 'c', cost: 3 }]);
  await strategy.start();
  const counts = '0101000d31302e302e302e313a37393436010004000163e0d4030196aac10d0403';
  assert.deepEqual(requests, [`0000000001${counts}`]);
  const respond = (request: string): string | undefined => {
    const response = receiver?.request(peer, Buffer.from(request, 'hex'));
    return response === undefined ? undefined : Buffer.from(response).toString('hex');
  };
  assert.equal(respond('0000000001'), `ffffffff${counts}`);
  assert.equal(respond('ffffffff00'), 'ffffffff');
  await strategy.close();
});
