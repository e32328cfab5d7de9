/** `GET /v1/top?fleet=true` on real instances without Redis. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import type { PeerInstance } from '../../support/instances/peer-fleet.ts';
import { startPeerFleet, TOKEN } from '../../support/instances/peer-fleet.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

interface Top {
  readonly requested: readonly object[];
  readonly denied: readonly { readonly key: string; readonly count: number }[];
  readonly fleet: {
    readonly instances: readonly { readonly id: string }[];
    readonly missing: readonly string[];
  };
}

async function top({ gateway }: PeerInstance, limit: string): Promise<Top> {
  const headers = { authorization: `Bearer ${TOKEN}` };
  const reply = await fetch(`${gateway.adminUrl}/v1/top?limit=${limit}&fleet=true`, { headers });
  assert.equal(reply.status, 200);
  return (await reply.json()) as Top;
}

describe('the busiest keys of instances without Redis', () => {
  it('are exact sums, sent on request; frozen instances are missing, stopped are not', async () => {
    await using upstream = await startUpstream();
    await using fleet = await startPeerFleet({
      sharing: 'mesh',
      limit: { rate: '10/1h' },
      upstream: upstream.url,
      instances: 3,
      processes: [2],
    });
    await fleet.together();
    const [first, second, third] = fleet.instances;
    assert.ok(first !== undefined && second !== undefined && third !== undefined);
    for (const [i, { gateway }] of fleet.instances.entries()) {
      for (let k = 0; k < 12 + i; k++) {
        await request({ port: gateway.port, path: '/alone', headers: { 'x-api-key': 'alice' } });
      }
    }
    const messages = /^sluice_peer_messages_total\{sharing="top"/;
    assert.equal(await metric(first.gateway.adminUrl, messages), 0);
    const whole = await top(first, 'alone');
    assert.deepEqual(whole.requested, [{ key: hashText('alice'), count: 39, error: 0 }]);
    assert.deepEqual(
      whole.denied.map(({ key, count }) => [key, count]),
      [[hashText('alice'), 9]],
    );
    assert.deepEqual(
      whole.fleet.instances.map(({ id }) => id).sort(),
      fleet.instances.map(({ peerAddress }) => peerAddress).sort(),
    );
    assert.deepEqual(whole.fleet.missing, []);
    assert.equal(
      await metric(first.gateway.adminUrl, messages),
      4,
      'two requests and two responses',
    );

    const admin = new URL(second.gateway.adminUrl).host;
    const shown = await runSluice(
      ['top', '--admin', admin, '--limit', 'alone', '--fleet', '--once'],
      {
        env: { SLUICE_ADMIN_TOKEN: TOKEN },
      },
    );
    assert.match(
      shown.stdout,
      new RegExp(`\\b39\\b.*${hashText('alice')}`),
      shown.stdout + shown.stderr,
    );

    third.gateway.signal('SIGSTOP');
    try {
      const without = await top(first, 'alone');
      assert.deepEqual(without.requested, [{ key: hashText('alice'), count: 25, error: 0 }]);
      assert.deepEqual(without.fleet.missing, [third.peerAddress]);
    } finally {
      third.gateway.signal('SIGCONT');
    }
    await third.gateway.stop();
    await eventually(
      'it is not missed',
      async () => (await top(first, 'alone')).fleet.missing.length === 0,
    );
  });
});
