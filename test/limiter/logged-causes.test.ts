/** The access log names the real cause of each 503 with which the limiter turns a request away. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

/** Sends two requests to a route, and returns the first line of the log with the status 503. */
async function lineOf503(route: object, settings: object) {
  await using upstream = await startUpstream((_, response) => void response.end());
  await using app = await startInProcess({
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', ...route }],
    ...settings,
  });
  const call = () => request({ port: app.port, headers: { 'X-Api-Key': 'a' } });
  await call();
  assert.equal((await call()).status, 503);

  const find = () => logLines(app).find((line) => line['status'] === 503);
  await eventually('the 503 is logged', () => find() !== undefined);
  return find() ?? {};
}

async function unreachableRedis(): Promise<object> {
  return { url: `redis://127.0.0.1:${await freePort()}` };
}

it('blames the store for the 503 of onFailure: deny', async () => {
  const limits = { api: { key: 'ip', rate: '9/1h', sharing: 'redis', onFailure: 'deny' } };
  const line = await lineOf503({ limits: ['api'] }, { limits, redis: await unreachableRedis() });
  assert.match(String(line['cause']), /its onFailure is deny/);
});

it('blames no store if a limit has response.status: 503', async () => {
  const limits = { api: { key: 'ip', rate: '1/1h', response: { status: 503 } } };
  const { outcome, limits: violated, cause } = await lineOf503({ limits: ['api'] }, { limits });
  assert.deepEqual([outcome, violated, cause], ['denied', ['api'], undefined]);
});

it('says that customers have not been loaded yet', async () => {
  const settings = { customers: 'header:x-api-key', redis: await unreachableRedis() };
  const line = await lineOf503({ requireCustomer: true }, settings);
  assert.match(String(line['cause']), /requires a customer.*not loaded yet/);
});
