/** Runs the JavaScript in the pages about the library, with the names that an application has. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { createLimiter } from '../../src/library/index.ts';
import { readOptions } from '../../src/library/options.ts';
import type { Limiter, LimiterOptions } from '../../src/library/types/index.d.ts';
import { request } from '../support/clients/http.ts';
import { ROOT, readPage, readRecipe } from '../support/docs/markdown.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

/** An application that does nothing. */
const app = { use: () => app, get: () => app, post: () => app, listen: () => app };

const REFERENCE = readPage('docs/reference/library.md');
const GUIDE = 'docs/guides/limit-a-nodejs-application.md';
const PAGES = [REFERENCE, readPage(GUIDE), readPage('docs/guides/migrate-from-another-library.md')];

/**
 * Runs code as an async function.
 * @param names what it can use
 */
async function run(code: string, names: object): Promise<unknown> {
  const AsyncFunction = run.constructor as new (
    ...text: string[]
  ) => (...values: unknown[]) => Promise<unknown>;
  return new AsyncFunction(...Object.keys(names), `{ ${code} }`)(...Object.values(names));
}

describe('JavaScript about the library', () => {
  let server: Awaited<ReturnType<typeof startRedis>>;
  let client: Redis;
  let limiter: Limiter;
  const created: Limiter[] = [];
  const create = (options: LimiterOptions): Limiter => {
    const limiter = createLimiter(options);
    created.push(limiter);
    return limiter;
  };

  before(async () => {
    server = await startRedis();
    client = new Redis(server.url);
    limiter = create({ rate: '100/1m' });
  });
  after(async () => {
    await Promise.all(created.map((limiter) => limiter.close()));
    client.disconnect();
    await server.stop();
  });

  for (const { path, blocks } of PAGES) {
    for (const { text, line } of blocks.filter(({ info }) => info === 'js')) {
      it(`${path}:${line} runs`, async () => {
        await run(text.replaceAll(/^import .*\n/gm, ''), {
          createLimiter: create,
          limiter,
          app,
          express: () => app,
          process: { env: { REDIS_URL: server.url }, once: () => {} },
          redis: client,
          request: { ip: '192.0.2.1' },
          userId: '42',
          email: 'ada@example.com',
          askModel: async () => ({ usage: { total_tokens: 1200 } }),
          createReport: async () => {},
          signal: new AbortController().signal,
          callProvider: async () => new Response(null, { status: 429 }),
          tooManyRequests: () => assert.fail('denied'),
        });
      });
    }
  }

  it('limits failed logins however the name is sent, and locks out nobody else', async () => {
    const express = createRequire(import.meta.url)('express');
    const site = express().set('trust proxy', '127.0.0.1').use(express.json());
    await run(readRecipe('Count only failed logins', GUIDE, 'js'), {
      createLimiter: create,
      app: site,
    });
    site.post('/login', ({ body }: { body?: { status: number } }, response: ServerResponse) =>
      response.writeHead(body?.status ?? 400).end(),
    );
    await using upstream = await startUpstream(site);
    const logIn = async (address: string, email: unknown, status: number): Promise<number> => {
      const port = Number(new URL(upstream.url).port);
      const headers = { 'Content-Type': 'application/json', 'X-Forwarded-For': address };
      const body = JSON.stringify({ email, status });
      return (await request({ port, method: 'POST', path: '/login', headers, body })).status;
    };

    for (let i = 0; i < 10; i++) assert.equal(await logIn('2001:db8::1', 'ada', 200), 200);

    const spellings = ['ada', 'Ada', 'ADA', ' ada', 'adA'];
    const notNames = [['ada'], ['ada', 'x'], { logins: 'x' }, undefined, ''];
    for (const emails of [spellings, notNames]) {
      for (const [i, email] of emails.entries()) {
        const status = i === 0 ? 500 : 401;
        assert.equal(await logIn(`2001:db8::${i + 1}`, email, status), status);
      }

      assert.equal(await logIn('2001:db8::1', emails[0], 200), 429);
      assert.equal(await logIn('2001:db8::1', 'bob', 200), 200);
      assert.equal(await logIn('192.0.2.2', emails[0], 200), 200);
    }
  });

  it('has valid options in tables', async () => {
    const cells = PAGES.flatMap(({ rows }) =>
      rows.flatMap(([, cell = '']) => [...cell.matchAll(/`(\w+: [^`]+)`/g)]),
    );
    assert.ok(cells.length >= 10, `${cells.length}`);
    for (const [, option] of cells) {
      const names = { body: 'Too many requests', contentType: 'text/plain', url: server.url };
      const options = (await run(`return { ${option} }`, names)) as LimiterOptions;
      assert.equal(
        readOptions({ name: 'api', rate: '1/1s', ...options }, {}).names.length,
        1,
        option,
      );
    }
  });
});

describe(REFERENCE.path, () => {
  it('names every function, option and result field of the package', () => {
    const types = readFileSync(join(ROOT, 'src/library/types/index.d.ts'), 'utf8');
    const exported = types.matchAll(/^export declare function (\w+)/gm);

    // The members of a framework's request are not options of the package.
    const frameworks = /^export interface (?:Express|Fastify|Hono|RedisClient).*?^}/gms;
    const members = types.replaceAll(frameworks, '').matchAll(/^ +(?:readonly )?(\w+)\??[:(<]/gm);
    const names = [...exported, ...members].map(([, name]) => String(name));
    assert.ok(names.length > 80, `${names.length}`);

    const code = REFERENCE.text.match(/`[^`\n]+`/g)?.join(' ');
    const documented = new Set(code?.match(/\w+/g));
    assert.deepEqual(
      names.filter((name) => !documented.has(name)),
      [],
    );
  });
});
