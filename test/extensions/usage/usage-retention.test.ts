/** Usage has no TTL, and is deleted after its 100 days. Labels last as long. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { DAY_MS } from '../../../src/base/units.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import type { RedisData } from '../../support/simulator/redis-data.ts';
import { KEYS } from '../../support/stand-ins/watermarked-redis.ts';
import { startShop } from './usage-shop.ts';

const DECEMBER = 'quota:1796083200-1798761600';
const SETS = [KEYS.usage(DECEMBER), KEYS.usageEstimates(DECEMBER), KEYS.usageModels(DECEMBER)];
const EXPIRY = Date.parse('2027-01-01') + 100 * DAY_MS;
const DETAILED = { model: 'large', estimatedUnits: 1, estimatedRequests: 1 };
const [NO_TTL, MISSING] = [-1, -2];

function command(data: RedisData, name: string, key: string, ...args: (string | number)[]) {
  const source = `return redis.call('${name}', KEYS[1], unpack(ARGV))`;
  return data.run({ ...loadScript('usage_add'), sha: name, source }, [key], args);
}

function ttlsIn(data: RedisData): unknown[] {
  return SETS.map((key) => command(data, 'PTTL', key));
}

it('usage has no TTL, even after an older version has set one', async () => {
  await using shop = await startShop();
  await shop.use([DETAILED]);
  assert.deepEqual(ttlsIn(shop.data), [NO_TTL, NO_TTL, NO_TTL]);

  for (const key of SETS) command(shop.data, 'PEXPIRE', key, DAY_MS);
  await shop.tidy();
  assert.deepEqual(ttlsIn(shop.data), [NO_TTL, NO_TTL, NO_TTL]);
});

it('usage is deleted in parts when both clocks say that it has expired', async () => {
  await using shop = await startShop();
  await shop.use([DETAILED, ...Array.from({ length: 1_200 }, (_, i) => ({ key: `key-${i}` }))]);
  shop.goTo(EXPIRY - 1);
  await shop.tidy(DAY_MS);
  shop.goTo(EXPIRY + DAY_MS);
  await shop.tidy(-2 * DAY_MS);
  assert.deepEqual(ttlsIn(shop.data), [NO_TTL, NO_TTL, NO_TTL]);

  // An older version removes expired sets from its list.
  command(shop.data, 'ZREM', KEYS.usagePeriods, DECEMBER);
  let deletions = 0;
  shop.hooks.beforeCall = (script) => {
    if (script === 'usage_delete') deletions += 1;
  };
  await shop.tidy();
  assert.deepEqual(ttlsIn(shop.data), [MISSING, MISSING, MISSING]);
  assert.equal(deletions, 3 + 1 + 1);
  for (const key of [KEYS.usagePeriods, KEYS.usageExpiries]) {
    assert.equal(command(shop.data, 'ZCARD', key), 0);
  }
});

it('an expired customer keeps its label after its record is purged', async () => {
  await using shop = await startShop({ key: 'header:x-api-key' });
  const labels = async () => (await shop.list('period=2026-12-01')).usage.map((row) => row.label);
  const idOf = (key: string) =>
    ({ kind: 'customer', client: `credential=${hashText(key)}` }) as const;
  await shop.records.put([
    { ...idOf('a'), value: { label: 'Initech', expires: '2026-12-02T00:00:00Z' } },
    { ...idOf('b'), value: { label: 'Removed', expires: '2026-12-02T00:00:00Z' } },
  ]);
  await shop.use([
    { key: hashText('a'), units: 1 },
    { key: hashText('b'), units: 2 },
  ]);
  shop.goTo('2026-12-03T12:00Z');
  assert.deepEqual(await labels(), ['Initech', 'Removed']);
  await shop.tidy();
  await shop.records.put([{ ...idOf('b'), value: null }]);

  shop.goTo(EXPIRY - 1);
  await shop.records.replica.removeObsolete();
  assert.equal(shop.records.has(idOf('a')), false);
  await shop.tidy();
  assert.deepEqual(await labels(), ['Initech', '']);

  const labelKey = KEYS.usageLabel(idOf('a').client);
  assert.equal(command(shop.data, 'PTTL', labelKey), NO_TTL);
  shop.goTo(EXPIRY + 4 * DAY_MS);
  await shop.tidy();
  assert.equal(command(shop.data, 'PTTL', labelKey), MISSING);
  assert.equal(command(shop.data, 'ZCARD', KEYS.usageExpiries), 0);
});
