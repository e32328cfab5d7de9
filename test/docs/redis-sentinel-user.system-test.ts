/**
 * Checks the permissions of the sentinel user in the guide to Redis: it can find the
 * primary and follow failovers, but nothing else.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { readAclRule } from '../support/docs/redis-acl-rule.ts';
import { startInProcess } from '../support/instances/app.ts';
import { metric } from '../support/instances/metrics.ts';
import { startRedisSentinel } from '../support/servers/redis-sentinel.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const rule = readAclRule('sentinel');

describe('the sentinel user in the guide to Redis', () => {
  it('has all permissions that an instance needs, including a failover', async () => {
    await using sentinel = await startRedisSentinel();
    const words = rule.split(' ');
    assert.ok(words.length > 10);
    for (const each of sentinel.sentinels) await each.cli(...words);
    await using upstream = await startUpstream();
    await using gateway = await startInProcess({
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      redis: {
        sentinel: {
          name: sentinel.name,
          nodes: sentinel.addresses.map(({ host, port }) => `${host}:${port}`),
          username: 'sluice',
          password: 's3cret',
        },
        timeout: '500ms',
      },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['l'] }],
      limits: { l: { key: 'ip', rate: '100000/1h' } },
    });
    const counted = async (): Promise<boolean> => {
      const roundtrips = (): Promise<number> =>
        metric(gateway.adminUrl, /^sluice_store_roundtrip_seconds_count/);
      const before = await roundtrips();
      assert.equal((await request({ port: gateway.port })).status, 200);
      return (await roundtrips()) > before;
    };
    assert.ok(await counted());
    const primary = await sentinel.primary();
    await primary.kill9();
    await eventually(
      'the new primary counts',
      async () => (await sentinel.primary()) !== primary && (await counted()),
      { every: 50 },
    );
    for (const each of sentinel.sentinels) assert.equal(await each.cli('ACL', 'LOG'), '');
    const dryRun = (...words: readonly string[]): Promise<string> | undefined =>
      sentinel.sentinels[0]?.cli('ACL', 'DRYRUN', 'sluice', ...words);
    assert.match((await dryRun('SENTINEL', 'FAILOVER', sentinel.name)) ?? '', /no permissions/);
  });
});
