import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startEtcd } from '../../support/etcd.ts';
import { eventually } from '../../support/eventually.ts';
import { agree, startCandidate } from './candidates.ts';

it('an instance that is cut off from etcd may not lead before the others replace it', async () => {
  await using etcd = await startEtcd();
  await using a = await startCandidate(etcd, 'a');
  await using b = await startCandidate(etcd, 'b');
  await eventually('both are registered', () => agree([a, b], ['a', 'b']));
  b.relay.cut();
  await eventually('it is replaced', () => {
    const isReplaced = !a.candidates.addresses.includes('b');
    if (isReplaced) assert.equal(b.candidates.mayLead, false);
    return isReplaced;
  });
  assert.equal(a.candidates.mayLead, true);
  b.relay.restore();
  await eventually('both are registered again', () => agree([a, b], ['a', 'b']));
});

it('an instance that withdraws is no candidate, but stays registered until it stops', async () => {
  await using etcd = await startEtcd();
  await using a = await startCandidate(etcd, 'a');
  await using b = await startCandidate(etcd, 'b');
  await eventually('both are registered', () => agree([a, b], ['a', 'b']));

  b.candidates.isWithdrawn = true;
  await eventually('it has withdrawn', () => agree([a], ['a']));
  assert.equal(a.candidates.isRegistered('b'), true);

  await b.candidates.stop();
  await eventually('its registration has ended', () => !a.candidates.isRegistered('b'));
});
