/** Tests the warning about long quotas that a restart would reset. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../../src/config/load-config.ts';
import { quickConfig } from '../../../src/config/quick-config.ts';

const REDIS = { redis: { url: 'redis://127.0.0.1:6379' } };
const PEERS = { peers: { listen: '127.0.0.1:7946', discovery: { dns: 'peers.internal' } } };
const DATA = { data: 'counters' };

/** Returns the paths of the settings whose quotas a restart would reset. */
function forgotten(limit: object, more: object = {}): readonly string[] {
  const limits = { quota: { key: 'ip', rate: '1000/1d', ...limit } };
  const file = { routes: [{ respond: {}, limits: ['quota'] }], limits, ...more };
  const result = loadConfig(JSON.stringify(file), 'sluice.yaml', {});
  assert.ok('config' in result, JSON.stringify(result));
  return result.warnings.filter(({ code }) => code === 'forgotten-quota').map(({ path }) => path);
}

test('windows of a day or more in memory cause one warning for each limit', () => {
  for (const rate of ['9/1d', '9/24h', '9/86400s', '9/1w', '9/1mo', ['1/1s', '9/1d', '20/30d']]) {
    assert.deepEqual(forgotten({ rate }), ['limits/quota/rate'], String(rate));
  }
  assert.deepEqual(forgotten({ rate: '9/23h' }), []);
  assert.deepEqual(forgotten({ rate: undefined, algorithm: 'concurrency', max: 1 }), []);
});

test('the window of an override counts, too', () => {
  const overrides = [{ key: '10.0.0.1', rate: '9/1d' }];
  assert.deepEqual(forgotten({ rate: '1/1s', overrides }), ['limits/quota/overrides/0/rate']);
});

test('redis and data prevent the warning only if they hold the counters', () => {
  assert.deepEqual(forgotten({}, REDIS), []);
  assert.deepEqual(forgotten({}, DATA), []);
  assert.deepEqual(forgotten({}, { ...PEERS, ...DATA }), []);

  assert.equal(forgotten({}, PEERS).length, 1);
  assert.equal(forgotten({ sharing: 'local' }, REDIS).length, 1);
  for (const sharing of ['mesh', 'gossip']) {
    assert.equal(forgotten({ sharing }, { ...PEERS, ...DATA }).length, 1, sharing);
  }
});

test('the warning about --limit names a flag as its fix', () => {
  const result = quickConfig({ upstream: 'http://127.0.0.1:3000', limit: '9/1d', env: {} });
  assert.ok('warnings' in result);
  assert.match(result.warnings.join(), /^--limit: a restart resets .*\(use --redis/);
});
