/** gunicorn with threads keeps a connection open after a body that a response must not have. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startReadyServer } from '../../support/servers/ready-server.ts';
import { requireServer } from '../../support/servers/servers.ts';

/**
 * Like Django, the application ignores the method. Its file looks like a response, and leaves at
 * the worst moment: when the next request has arrived on the connection, unless that is closed.
 */
const APP = String.raw`
from select import select

FILE = b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nforged"

def application(environ, start_response):
    path = environ["PATH_INFO"]
    if path == "/":
        start_response("200 OK", [])
        yield b"home"
        return

    status = "304 Not Modified" if path == "/cached" else "200 OK"
    start_response(status, [] if path == "/stream" else [("Content-Length", str(len(FILE)))])
    yield b""
    select([environ["gunicorn.socket"]], [], [])
    yield FILE
`;

test('surplus bytes from gunicorn do not become the response to another client', async (t) => {
  const dir = temporaryFolder('surplus-bytes');
  writeFileSync(join(dir, 'app.py'), APP);
  const port = await freePort();
  await using _gunicorn = await startReadyServer({
    name: 'gunicorn',
    program: requireServer('gunicorn'),
    args: ['--threads', '4', '--bind', `127.0.0.1:${port}`, 'app:application'],
    dir,
    ready: async () => (await request({ port })).status === 200,
    // SIGKILL would leave its worker running.
    stopSignal: 'SIGQUIT',
  });

  for (const { method, path, status, settings } of [
    { method: 'HEAD', path: '/file', status: 200, settings: {} },
    { method: 'HEAD', path: '/stream', status: 200, settings: {} },
    { method: 'GET', path: '/cached', status: 304, settings: { keepAlive: false } },
  ]) {
    await t.test(`after ${method} ${path}`, async () => {
      await using app = await startInProcess({
        upstreams: { app: { servers: [`http://127.0.0.1:${port}`], ...settings } },
        routes: [{ upstream: 'app' }],
      });
      assert.equal((await request({ port: app.port, method, path })).status, status);
      assert.equal((await request({ port: app.port })).text(), 'home');
    });
  }
});
