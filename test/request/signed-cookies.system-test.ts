/** An operator pastes a signed cookie of Express into each place that takes a value. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { createRequire } from 'node:module';
import { before, describe, it } from 'node:test';
import { createLimiter } from '../../src/library/index.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import { runInProcess } from '../support/instances/command.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

/** Express has no types. */
const express = createRequire(import.meta.url)('express');

interface CookieResponse {
  cookie(name: string, value: string, options: object): { end(): void };
}

const TOKEN = 'a-token-long-enough';

/** Returns the value of the signed cookie that Express sets for a session. */
async function signedCookie(session: string): Promise<string> {
  const logIn = (incoming: { secret: string }, response: CookieResponse): void => {
    incoming.secret = 'keyboard cat';
    response.cookie('connect.sid', session, { signed: true }).end();
  };
  await using server = await startUpstream(express().use(logIn));

  const { headers } = await fetch(`http://127.0.0.1:${server.port}`);
  const [, value] = /^connect\.sid=([^;]+)/.exec(String(headers.get('set-cookie'))) ?? [];
  assert.ok(value !== undefined);
  return value;
}

for (const kind of ['cookie', 'query']) {
  describe(`a signed value in the source ${kind}`, () => {
    const source = `${kind}:connect.sid`;
    let ann = '';
    let bob = '';

    before(async () => {
      ann = await signedCookie('ann');
      bob = await signedCookie('bob');
      assert.match(ann, /^s%3Aann\./);
    });

    const start = (limit: object = {}, settings: object = {}) =>
      startInProcess({
        admin: { listen: '127.0.0.1:0', tokens: { oncall: TOKEN } },
        trustedProxies: ['127.0.0.1'],
        routes: [{ respond: {}, limits: ['api'] }],
        limits: { api: { key: source, rate: '1/1h', ...limit } },
        ...settings,
      });

    /** Returns the status of the second of two requests from Ann, and the same for Bob. */
    async function statuses({ port }: { readonly port: number }): Promise<number[]> {
      const result: number[] = [];
      for (const value of [ann, bob]) {
        const pair = `connect.sid=${value}`;
        const sent = kind === 'cookie' ? { headers: { cookie: pair } } : { path: `/?${pair}` };
        await request({ port, ...sent });
        result.push((await request({ port, ...sent })).status);
      }
      return result;
    }

    async function put({ adminUrl }: RunningApp, path: string, body: object): Promise<void> {
      const response = await fetch(adminUrl + path, {
        method: 'PUT',
        headers: { authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json' },
        body: JSON.stringify(body),
      });
      assert.ok(response.ok, await response.text());
    }

    const run = ({ adminPort }: RunningApp, ...args: readonly string[]) =>
      runInProcess([...args, '--admin', `127.0.0.1:${adminPort}`], {
        env: { SLUICE_ADMIN_TOKEN: TOKEN },
      });

    it('works in the configuration file', async () => {
      const cases: [limit: object, settings: object, expected: number[]][] = [
        [{}, { block: [`${source}=${ann}`] }, [403, 429]],
        [{}, { exempt: [`${source}=${ann}`] }, [200, 429]],
        [{ overrides: [{ key: ann, unlimited: true }] }, {}, [200, 429]],
        [{ overrides: [{ key: 's%3Aann.*', unlimited: true }] }, {}, [200, 429]],
        [{ overrides: [{ key: 's%3Aann.%2A', unlimited: true }] }, {}, [429, 429]],
        [{ except: { [source]: ann } }, {}, [200, 429]],
        [{ except: { [source]: 's%3Aann.%2A' } }, {}, [429, 429]],
        [{ match: { [source]: ann } }, {}, [429, 200]],
      ];
      for (const [limit, settings, expected] of cases) {
        await using app = await start(limit, settings);
        assert.deepEqual(await statuses(app), expected, JSON.stringify([limit, settings]));
      }
    });

    it('works in the admin API', async () => {
      const client = encodeURIComponent(`${source}=${ann}`);
      const cases: [path: string, body: object, expected: number[]][] = [
        [`/v1/blocked/${client}`, {}, [403, 429]],
        [`/v1/exempt/${client}`, {}, [200, 429]],
        [`/v1/limits/api/overrides/${encodeURIComponent(ann)}`, { rate: '9/1h' }, [200, 429]],
        [`/v1/customers/${client}`, { plan: 'pro' }, [200, 429]],
        ['/v1/customers', { customers: { [ann]: { plan: 'pro' } } }, [200, 429]],
      ];
      for (const [path, body, expected] of cases) {
        await using app = await start({ plans: { pro: { rate: '9/1h' } } }, { customers: source });
        await put(app, path, body);
        assert.deepEqual(await statuses(app), expected, path);
      }
    });

    it('works in the options of the library', async (t) => {
      const overrides = [{ key: ann, unlimited: true }];
      const limiter = createLimiter({ key: source, rate: '1/1h', overrides });
      t.after(limiter.close);
      const handler = (_: unknown, response: ServerResponse) => response.end();
      await using server = await startUpstream(express().use(limiter.express(), handler));
      assert.deepEqual(await statuses(server), [200, 429]);
    });

    it('works in sluice quota and sluice block', async () => {
      await using app = await start();
      assert.deepEqual(await statuses(app), [429, 429]);
      assert.match((await run(app, 'quota', `${source}=${ann}`)).stdout, / 0 of 1 left /);

      // The ID is the hash of the decoded value, which is also the ID of Ann's requests.
      const { stdout } = await run(app, 'block', `${source}=${ann}`);
      assert.equal(stdout, `${source}=${hashText(decodeURIComponent(ann))} is blocked\n`);
      assert.deepEqual(await statuses(app), [403, 429]);
    });
  });
}
