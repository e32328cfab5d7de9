/**
 * Checks the permissions of the Redis user in docs/guides/set-up-redis.md: exactly those that an
 * instance needs.
 */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { ROOT } from '../support/docs/markdown.ts';
import { readAclRule } from '../support/docs/redis-acl-rule.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import type { Upstream } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { ENDLESS } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const rule = readAclRule('single');
const words = rule.split(' ');
const allowed = words.filter((word) => /^\+/.test(word)).map((word) => word.slice(1));

/** Commands that the connection sends, in addition to those of the scripts. */
const CONNECTION = ['hello', 'client|setname', 'info', 'evalsha', 'eval'];

const LIMITS = {
  sliding: { key: 'ip', rate: ['3/1h', '50/1d'] },
  fixed: { key: 'ip', rate: `1000/${ENDLESS}`, algorithm: 'fixed-window' },
  bucket: { key: 'ip', rate: '1000/1h', algorithm: 'token-bucket' },
  flight: { key: 'ip', algorithm: 'concurrency', max: 2 },
  // Its permits are renewed soon, but a busy machine can let them expire, so it denies nothing.
  renewed: { key: 'ip', algorithm: 'concurrency', max: 100, leaseTime: '300ms' },
};

describe('the Redis user in docs/guides/set-up-redis.md', () => {
  let redis: Redis;
  let upstream: Upstream;
  let gateway: RunningApp;
  let answer: (() => void)[] = [];
  before(async () => {
    redis = await startRedis();
    await redis.cli(...words);
    upstream = await startUpstream(async (request, response) => {
      if (request.url === '/wait') await new Promise<void>((resolve) => answer.push(resolve));
      response.end('ok');
    });
    const url = redis.url.replace('redis://', 'redis://sluice:s3cret@');
    gateway = await startInProcess({
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      redis: { url, keyPrefix: 'team-orders', timeout: PATIENCE },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [
        { match: { path: '/wait' }, upstream: 'app', limits: ['flight', 'renewed'] },
        { upstream: 'app', limits: ['sliding', 'fixed', 'bucket', 'flight'] },
      ],
      limits: LIMITS,
    });
  });
  after(async () => {
    await gateway[Symbol.asyncDispose]();
    await upstream.close();
    await redis.stop();
  });

  const status = async (path = '/', method = 'GET', base = gateway.url): Promise<number> => {
    const response = await fetch(base + path, { method });
    await response.arrayBuffer();
    return response.status;
  };

  /** The time at which the first permit of the limit `renewed` expires, if there is one. */
  const firstExpiry = async (): Promise<number | undefined> => {
    const key = 'team-orders:c:renewed:c:{127.0.0.1}';
    const [, score] = (await redis.cli('ZRANGE', key, '0', '0', 'WITHSCORES')).split('\n');
    return score === undefined ? undefined : Number(score);
  };

  it('can charge, deny, refund, renew, read and reset with every algorithm', async () => {
    assert.deepEqual(
      [await status(), await status(), await status(), await status()],
      [200, 200, 200, 429],
    );
    await eventually(
      'permits are released',
      async () => (await redis.cli('EXISTS', 'team-orders:c:flight:c:{127.0.0.1}')) === '0',
    );
    const waiting = [status('/wait'), status('/wait')];
    await eventually('both are in flight', () => answer.length === 2);
    const end = await eventually('they have permits', firstExpiry);
    await eventually('their permits are renewed', async () => ((await firstExpiry()) ?? 0) > end);
    assert.equal(await status('/wait'), 429, 'no permit is available');
    for (const resume of answer) resume();
    answer = [];
    assert.deepEqual(await Promise.all(waiting), [200, 200]);
    for (const limit of Object.keys(LIMITS)) {
      assert.equal(
        await status(`/v1/limits/${limit}/keys/127.0.0.1`, 'GET', gateway.adminUrl),
        200,
        limit,
      );
    }
    assert.equal(
      await status('/v1/limits/sliding/keys/127.0.0.1', 'DELETE', gateway.adminUrl),
      200,
    );
    assert.equal(await status(), 200, 'after the reset');
    const top = await status('/v1/top?limit=sliding&fleet=true', 'GET', gateway.adminUrl);
    assert.equal(top, 200, 'the busiest keys of all instances');
    await redis.cli('SCRIPT', 'FLUSH');
    assert.equal(await status(), 200, 'after the scripts are flushed');
  });

  it('can change records', async () => {
    const headers = { 'content-type': 'application/json' };
    for (const body of ['{}', '{"reason":"abuse"}']) {
      const response = await fetch(`${gateway.adminUrl}/v1/blocked/203.0.113.7`, {
        method: 'PUT',
        headers,
        body,
      });
      assert.equal(response.status, 200);
    }
  });

  it('is never denied a permission', async () => {
    assert.equal(await redis.cli('ACL', 'LOG'), '');
    const metrics = await (await fetch(`${gateway.adminUrl}/metrics`)).text();
    const errors = metrics
      .split('\n')
      .filter((line) => /^sluice_store_errors_total/.test(line) && !line.endsWith(' 0'));
    assert.deepEqual(errors, []);
  });

  it('has exactly the commands of the connection and the scripts', () => {
    const scripts = globSync('lua/**/*.lua', { cwd: ROOT })
      // The guide for Envoy's rate limit service has the commands of count.lua.
      .filter((file) => basename(file) !== 'count.lua')
      // PERSIST is optional, and only matters for usage that an older version has written.
      .filter((file) => basename(file) !== 'remove_ttl.lua')
      .map((file) => readFileSync(join(ROOT, file), 'utf8'));
    const called = scripts.flatMap((text) =>
      [...text.matchAll(/\bp?call\('([A-Z]+)'/g)].map(([, name = '']) => name),
    );
    const needed = new Set([...CONNECTION, ...called.map((name) => name.toLowerCase())]);
    assert.deepEqual([...allowed].sort(), [...needed].sort());
  });

  it('cannot access keys with other prefixes', async () => {
    assert.match(await redis.cli('ACL', 'DRYRUN', 'sluice', 'GET', 'other:c:x'), /no permissions/);
    assert.match(await redis.cli('ACL', 'DRYRUN', 'sluice', 'FLUSHALL'), /no permissions/);
    assert.equal(await redis.cli('ACL', 'DRYRUN', 'sluice', 'GET', 'team-orders:c:x'), 'OK');
  });
});
