/**
 * While a slot moves, its old node refuses every command for a key that it does not have, even in
 * the middle of a script. A script that empties a key before it writes to it thus loses the key.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { ENDLESS_MS } from '../../support/time/endless-window.ts';

const TAG = '{moving}';
const RECORD_KEYS = ['ids', 'records'].map(inSlot);
const USAGE_KEYS = ['processes', 'losses', 'since', 'server', 'suspected-loss', 'unaccounted'].map(
  inSlot,
);

function inSlot(name: string): string {
  return `${TAG}${name}`;
}

function call(script: string, keys: readonly string[], ...args: (string | number)[]): string[] {
  return ['EVAL', loadScript(script).source, String(keys.length), ...keys, ...args.map(String)];
}

function writeRecord(value: string): string[] {
  const basedOn = Number.MAX_SAFE_INTEGER;
  return call('records', RECORD_KEYS, 0, '', 'newer', 0, '', 0, 0, 'customer', 0, value, basedOn);
}

function watchUsage(process: string, now: number): string[] {
  return call('usage_watch', USAGE_KEYS, process, now, ENDLESS_MS, '', 1, 0, 0, 'period old', 1);
}

const CASES = [
  {
    name: 'the only record is replaced',
    before: [writeRecord('old')],
    during: writeRecord('new'),
    read: ['ZRANGE', inSlot('records'), '0', '-1'],
    expected: 'customer new',
  },
  {
    // Without each kind of loss, some keys are missing, and Redis does not start the script.
    name: 'the last server is remembered while a loss of usage is suspected',
    before: [
      watchUsage('pending', 1),
      ['DEL', inSlot('server')],
      ['ZADD', inSlot('server'), '1', 'another run'],
      ['ZADD', inSlot('unaccounted'), '1', 'from crashed', '1', 'to crashed'],
      watchUsage('other', 2),
    ],
    during: watchUsage('other', 3),
    read: ['ZCOUNT', inSlot('server'), '3', '3'],
    expected: '1',
  },
];

test('scripts keep their keys', async (t) => {
  await using cluster = await startRedisCluster({ replicas: 0 });
  const source = await cluster.primaryOf(TAG);
  const target = cluster.nodes.find((node) => node !== source);
  assert.ok(target);
  const setSlot = ['CLUSTER', 'SETSLOT', String(hashSlot(TAG))];
  const targetId = await target.cli('CLUSTER', 'MYID');

  for (const { name, before, during, read, expected } of CASES) {
    await t.test(`${name}, although the slot moves`, async () => {
      await source.cli(...setSlot, 'STABLE');
      for (const command of before) await source.cli(...command);

      await source.cli(...setSlot, 'MIGRATING', targetId);
      await source.cli(...during);
      assert.equal(await source.cli(...read), expected);
    });
  }

  await t.test('a record can still be replaced on a full node', async () => {
    await source.cli(...setSlot, 'STABLE');
    await source.cli(...writeRecord('old'));

    await source.cli('CONFIG', 'SET', 'maxmemory', '1');
    assert.match(await source.cli(...writeRecord('last')), /customer last/);
  });
});
