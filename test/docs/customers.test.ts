/** Starts the complete configurations of the pages on customers, and checks what they promise. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { parse } from 'yaml';
import type { Clock } from '../../src/core/clock.ts';
import { systemClock } from '../../src/core/clock.ts';
import type { RunningApp } from '../support/app.ts';
import { startApp } from '../support/app.ts';
import type { Reply } from '../support/http.ts';
import { request, startUpstream } from '../support/http.ts';
import { startIssuer } from '../support/issuer.ts';
import { PATIENCE } from '../support/patience.ts';
import { startRedis } from '../support/redis.ts';
import { readPage, readRecipe } from './markdown.ts';

const PAGES = [
  'docs/guides/sell-plans.md',
  'docs/guides/reject-unknown-api-keys.md',
  'docs/guides/set-monthly-quotas.md',
  'docs/guides/bill-by-usage.md',
  'docs/reference/customers.md',
  'docs/reference/keys.md',
];

/** The sections that have a test. */
const tested = new Set<string>();

/** Returns the titles of the sections of a page that have a complete configuration. */
function recipesOf(page: string): string[] {
  return readPage(page)
    .text.split('\n## ')
    .filter((section) => section.includes('```yaml\n'))
    .map((section) => section.slice(0, section.indexOf('\n')));
}

describe('the pages on customers', () => {
  let upstream: Awaited<ReturnType<typeof startUpstream>>;
  /** Added to the time of the instances. */
  let offsetMs = 0;
  const clock: Clock = Object.assign(Object.create(systemClock), {
    now: () => systemClock.now() + offsetMs,
  });
  before(async () => {
    upstream = await startUpstream((_request, response) => void response.end('ok'));
  });
  after(async () => {
    await upstream[Symbol.asyncDispose]();
  });

  /** Starts a section with the upstream of this test. */
  async function start(
    title: string,
    change = (text: string): string => text,
    more: object = {},
  ): Promise<RunningApp> {
    tested.add(title);
    const page = PAGES.find((path) => recipesOf(path).includes(title));
    assert.ok(page, `no page has a configuration under "${title}"`);
    const text = change(readRecipe(title, page)).replaceAll(/http:\/\/[\d.]+:\d+/g, upstream.url);
    return await startApp({ ...(parse(text) as object), ...more }, clock);
  }
  const get = (app: RunningApp, headers: Record<string, string>, path = '/'): Promise<Reply> =>
    request({ port: app.port, path, headers });

  it('Known customers: only clients with a record pass', async () => {
    await using app = await start('Register customers', (text) => text.replace(/^data:.*/, ''));
    assert.equal((await get(app, { 'X-Api-Key': 'abc' })).status, 401);

    const path = '/v1/customers/header:x-api-key=abc';
    const headers = { 'Content-Type': 'application/json' };
    await request({ port: app.adminPort, method: 'PUT', path, headers, body: '{}' });
    assert.equal((await get(app, { Authorization: 'Bearer abc' })).status, 200);
    assert.equal((await get(app, { Authorization: 'Bearer x', 'X-Api-Key': 'abc' })).status, 401);
  });

  it('Plans: apply at once, and keep what has been used', async () => {
    const change = (text: string): string =>
      text
        .replace(/data:.*/, '')
        .replace('rate: 100/1m', 'rate: 1/1m')
        .replaceAll('1000/1m', '3/1m');
    await using app = await start('Plans', change);
    const statuses = async (key: string): Promise<number[]> => {
      const replies = [await get(app, { 'X-Api-Key': key }), await get(app, { 'X-Api-Key': key })];
      return replies.map(({ status }) => status);
    };
    const assign = async (key: string, plan: string): Promise<void> => {
      const path = `/v1/customers/header:x-api-key=${key}`;
      const headers = { 'content-type': 'application/json' };
      await request({
        port: app.adminPort,
        method: 'PUT',
        path,
        headers,
        body: JSON.stringify({ plan }),
      });
    };
    assert.deepEqual(await statuses('abc'), [200, 429]);
    await assign('abc', 'pro');
    assert.deepEqual(await statuses('abc'), [200, 200]);
    assert.deepEqual(await statuses('abc'), [429, 429]);
    await assign('abc', 'enterprise');
    assert.deepEqual(await statuses('abc'), [200, 200]);
  });

  it('Monthly quotas: reset on the 15th at Berlin midnight, also when clocks change', async () => {
    await using app = await start('Count by the month', (text) =>
      text.replace('1000/1mo', '2/1mo'),
    );
    const statuses: number[] = [];
    for (const reset of ['2026-10-14T22:00:00Z', '2026-11-14T23:00:00Z', '2026-12-14T23:00:00Z']) {
      offsetMs = Date.parse(reset) - 60_000 - systemClock.now();
      for (let i = 0; i < 3; i++) {
        const reply = await get(app, { 'X-Api-Key': 'k' });
        statuses.push(reply.status);
        if (reply.status === 429)
          assert.ok(Math.abs(Number(reply.header('retry-after')) - 58) <= 2);
      }
      offsetMs += 60_000;
      statuses.push((await get(app, { 'X-Api-Key': 'k' })).status);
    }
    assert.deepEqual(statuses, [200, 200, 429, 200, 200, 429, 429, 200, 200, 429, 429, 200]);
  });

  it('Partners: have more requests from one address than others', async () => {
    await using issuer = await startIssuer();
    const lower = (text: string): string => text.replaceAll('00/1m', '/1m');
    await using app = await start('Plans from a token', lower, { jwt: issuer.jwt });
    const allowed = async (claims: object): Promise<number> => {
      const headers = { authorization: `Bearer ${await issuer.sign({ ...claims })}` };
      const replies = await Promise.all(Array.from({ length: 12 }, () => get(app, headers)));
      return replies.filter(({ status }) => status === 200).length;
    };
    assert.deepEqual(
      [await allowed({ sub: 'acme', plan: 'partner' }), await allowed({ sub: 'ada' })],
      [10, 0],
    );
  });

  it('Invoices: list what customers have used, also after a restart', async () => {
    await using redis = await startRedis();
    const settings = { redis: { url: redis.url, timeout: PATIENCE } };
    // Redis has a clock of its own.
    offsetMs = 0;
    const client = encodeURIComponent('header:x-api-key=acme');
    let resetsAt = '';
    {
      await using app = await start(
        'Export usage',
        (text) => text.replace('1000/1mo', '3/1mo'),
        settings,
      );
      for (const key of ['acme', 'acme', 'acme', 'acme', 'other'])
        await get(app, { 'X-Api-Key': key });
      const { limits } = (await get(app, { 'X-Api-Key': 'other' }, '/usage')).json() as {
        limits: { resetsAt: string }[];
      };
      resetsAt = limits[0]?.resetsAt ?? '';
      assert.deepEqual(limits, [
        { limit: 'monthly', rate: '3/1mo', quota: 3, remaining: 2, resetsAt },
      ]);
      const label = JSON.stringify({ label: 'ACME, "Inc."' });
      const headers = { 'content-type': 'application/json' };
      await request({
        port: app.adminPort,
        method: 'PUT',
        path: `/v1/customers/${client}`,
        headers,
        body: label,
      });
    }
    offsetMs = Date.parse(resetsAt) - systemClock.now();
    await using app = await start('Export usage', undefined, settings);
    const usage = async (query: string, headers: Record<string, string> = {}): Promise<string> =>
      (
        await request({ port: app.adminPort, path: `/v1/limits/monthly/usage${query}`, headers })
      ).text();
    assert.equal(await usage(''), '{"usage":[]}');
    const { usage: rows } = JSON.parse(await usage('?period=last')) as {
      usage: { units: number; label: string }[];
    };
    assert.deepEqual(
      rows.map(({ units, label }) => [units, label]),
      [
        [1, ''],
        [3, 'ACME, "Inc."'],
      ],
    );
    const [header, , acme = ''] = (await usage('?period=last', { accept: 'text/csv' })).split(
      '\r\n',
    );
    assert.equal(
      header,
      'key,label,units,from,to,incompleteSince,estimatedUnits,estimatedRequests,quota,percentUsed',
    );
    assert.match(
      acme,
      /^"sha256=[\w-]{22}","ACME, ""Inc\.""","3","[^"]+","[^"]+","","0","0","",""$/,
    );
    assert.ok(acme.endsWith(`"${resetsAt}","","0","0","",""`));
  });

  it('CDN in front: counts by the address that the CDN names, but no others', async () => {
    const statusesBehind = async (trusted: string): Promise<number[]> => {
      const change = (text: string): string =>
        text.replace('10.0.0.0/8', trusted).replace('300/1m', '1/1m');
      await using app = await start('CDN in front', change);
      const statuses: number[] = [];
      for (const client of ['192.0.2.1', '192.0.2.2', '192.0.2.2', '2001:db8::1', '2001:db8::2']) {
        statuses.push(
          (await get(app, { 'CF-Connecting-IP': client, 'X-Forwarded-For': '198.51.100.7' }))
            .status,
        );
      }
      return statuses;
    };
    assert.deepEqual(await statusesBehind('127.0.0.1'), [200, 200, 429, 200, 429]);
    assert.deepEqual(await statusesBehind('10.0.0.0/8'), [200, 429, 429, 429, 429]);
  });
});

after(() => {
  const titles = PAGES.flatMap(recipesOf);
  assert.deepEqual([...tested].sort(), titles.sort(), 'every configuration has a test');
});
