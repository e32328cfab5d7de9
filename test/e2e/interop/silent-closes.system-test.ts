/** Sluice before uvicorn and gunicorn, which close connections after an error. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { respondsOk, startReadyServer } from '../../support/servers/ready-server.ts';
import { requireServer } from '../../support/servers/servers.ts';

/** Like FastAPI, `asgi` sends a 500 and then raises the exception. `wsgi` reads no body. */
const APP = `
import time

async def asgi(scope, receive, send):
    await receive()
    status = 500 if scope["path"] == "/bug" else 200
    await send({"type": "http.response.start", "status": status, "headers": []})
    await send({"type": "http.response.body", "body": b"text"})
    if status == 500:
        time.sleep(0.05)  # A slow log delays the close.
        raise ValueError()

def wsgi(environ, start_response):
    status = "401 Unauthorized" if environ["PATH_INFO"] == "/private" else "200 OK"
    start_response(status, [("Content-Length", "4")])
    return [b"text"]
`;

/** Starts a server on a free port. */
async function startServer(name: 'uvicorn' | 'gunicorn', args: (port: number) => string[]) {
  const dir = temporaryFolder('closes');
  writeFileSync(join(dir, 'app.py'), APP);
  const port = await freePort();
  const origin = `http://127.0.0.1:${port}`;
  const server = await startReadyServer({
    name,
    program: requireServer(name),
    args: args(port),
    dir,
    ready: () => respondsOk(origin),
    // SIGKILL would leave the worker of gunicorn running.
    stopSignal: 'SIGINT',
  });
  return { origin, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

async function post(url: URL, body: Blob | ReadableStream): Promise<number> {
  const response = await fetch(url, { method: 'POST', body, duplex: 'half' });
  await response.text();
  return response.status;
}

test('an exception in uvicorn does not fail the next POST', async () => {
  const args = (port: number) => ['app:asgi', '--lifespan', 'off', '--port', String(port)];
  await using server = await startServer('uvicorn', args);
  await using app = await startInProcess({
    upstreams: { app: { servers: [server.origin] } },
    routes: [{ upstream: 'app' }],
  });
  const body = new Blob(['x']);
  for (let i = 0; i < 5; i++) {
    assert.equal(await post(new URL('/bug', app.url), body), 500);
    assert.equal(await post(new URL('/orders', app.url), body), 200);
  }
});

test('with requestBufferBytes, the 401 that gunicorn sends early gets through', async () => {
  const args = (port: number) => ['app:wsgi', '--bind', `127.0.0.1:${port}`];
  await using server = await startServer('gunicorn', args);
  await using app = await startInProcess({
    upstreams: { app: { servers: [server.origin], requestBufferBytes: '10MiB' } },
    routes: [{ upstream: 'app' }],
  });
  const body = new Blob([new Uint8Array(9_000_000)]);
  for (let i = 0; i < 30; i++) {
    assert.equal(await post(new URL('/private', app.url), body.stream()), 401);
  }
});
