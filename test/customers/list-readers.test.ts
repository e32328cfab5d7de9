import assert from 'node:assert/strict';
import { test } from 'node:test';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { ListedKinds, listReadersOf } from '../../src/customers/list-readers.ts';
import { Records } from '../../src/customers/records/records.ts';
import { teamSearchOf } from '../../src/customers/team-blocks.ts';

test('the search for a kind of client ends when its last record has expired', async () => {
  const clock = new VirtualClock();
  const records = new Records(clock);
  const kinds = new ListedKinds(records);
  const teams = teamSearchOf([], records);
  const blocksTokens = (): boolean => listReadersOf([], kinds, teams).blocksTokens;
  const expiringIn = (ms: number) => ({ expires: new Date(clock.now() + ms).toISOString() });

  await records.put([
    { kind: 'block', client: 'jwt:sub=1', value: expiringIn(1_000) },
    { kind: 'block', client: 'jwt:sub=2', value: expiringIn(2_000) },
    { kind: 'block', client: 'ip=192.0.2.1', value: {} },
  ]);
  await clock.advance(1_000);
  assert.equal(blocksTokens(), true);

  await clock.advance(1_000);
  assert.equal(blocksTokens(), false);
  assert.deepEqual(kinds.examples(), [{ kind: 'block', client: 'ip=192.0.2.1' }]);
});

test('a network is forgotten after its renewed block has expired or was removed', async () => {
  const clock = new VirtualClock();
  const records = new Records(clock);
  const kinds = new ListedKinds(records);
  const lengths = () => kinds.networksOf('block').lengthsAround('192.0.2.1');
  for (const ms of [1_000, 2_000]) {
    const value = { expires: new Date(clock.now() + ms).toISOString() };
    const clients = ['ip=192.0.2.0/24', 'ip=192.0.0.0/16'];
    await records.put(clients.map((client) => ({ kind: 'block', client, value })));
  }
  assert.deepEqual(lengths(), [24, 16]);

  await records.put([{ kind: 'block', client: 'ip=192.0.2.0/24', value: null }]);
  assert.deepEqual(lengths(), [16]);

  await clock.advance(2_000);
  assert.deepEqual(kinds.examples(), []);
  assert.deepEqual(lengths(), []);
});
