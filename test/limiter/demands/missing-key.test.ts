/** What clients and operators learn about a denial by `whenMissing: deny`, on each entry point. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { createLimiter } from '../../../src/library/index.ts';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { eventually } from '../../support/time/eventually.ts';

const LIMIT = { key: ['ip', 'header:x-tenant'], rate: '5/15m', whenMissing: 'deny' };
const CONFIG = { routes: [{ respond: {}, limits: ['tenants'] }], limits: { tenants: LIMIT } };
const CAUSE = 'missing from the request: header x-tenant';

function assertExplained(reply: Reply): void {
  assert.equal(reply.status, 429);
  assert.match(reply.text(), /Missing from the request: header x-tenant\./);
  assert.equal(reply.header('retry-after'), undefined);
}

it('the proxy names the missing part in the response and in the access log', async () => {
  await using app = await startInProcess(CONFIG);
  assertExplained(await request({ port: app.port }));
  assertExplained(await request({ port: app.port, headers: { Accept: 'text/html' } }));

  const denials = () => logLines(app).filter(({ outcome }) => outcome === 'denied');
  await eventually('both requests are logged', () => denials().length === 2);
  for (const { cause, hint } of denials()) {
    assert.equal(cause, CAUSE);
    assert.match(String(hint), /key of the limit tenants/);
  }
});

it('forward auth names it in each response, and in one warning', async () => {
  const port = await freePort();
  await using app = await startInProcess({
    ...CONFIG,
    forwardAuth: { listen: `127.0.0.1:${port}` },
  });
  const headers = {
    'X-Forwarded-Method': 'GET',
    'X-Forwarded-Host': 'example.com',
    'X-Forwarded-Uri': '/',
    'X-Forwarded-For': '192.0.2.1',
  };
  assertExplained(await request({ port, headers }));
  assertExplained(await request({ port, headers }));

  const warnings = () => logLines(app).filter(({ cause }) => cause === CAUSE);
  await eventually('the warning is logged', () => warnings().length > 0);
  assert.equal(warnings().length, 1);
});

it('the library names the limit whose key function has returned nothing', async (t) => {
  const warnings: object[] = [];
  const logger = { ...silentLogger, warn: (fields: object) => void warnings.push(fields) };
  const limiter = createLimiter({
    name: 'users',
    rate: '5/15m',
    key: 'header:x-user',
    whenMissing: 'deny',
    logger,
  });
  t.after(() => limiter.close());

  const handler = limiter.fetch(() => new Response('ok'), { key: () => undefined });
  const response = await handler(new Request('http://example.com/'));
  assert.equal(response.status, 429);
  assert.equal(response.headers.get('retry-after'), null);
  assert.match(await response.text(), /Missing from the request: the key of the limit users/);
  assert.match(JSON.stringify(warnings), /missing from the request: the key of the limit users/);
});
