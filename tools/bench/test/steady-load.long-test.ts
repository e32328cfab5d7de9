/** Checks the generator of the steady load against a server that stalls and closes connections. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { runSteadyLoad } from '../shipped/steady-load.ts';

test('a stall delays all requests that are due, and not only one per connection', async () => {
  let requests = 0;
  await using server = createServer((_request, response) => {
    requests++;
    if (requests === 100) response.setHeader('Connection', 'close');
    if (requests === 200) response.statusCode = 429;
    if (requests === 500) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_000);
    response.end('hello');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  const { latenciesMs, errors, reconnects } = await runSteadyLoad(origin, 2, () => undefined);

  assert.deepEqual({ requests, errors, reconnects }, { requests: 2_000, errors: 1, reconnects: 1 });
  assert.ok(latenciesMs.filter((ms) => ms > 400).length > 400);
});
