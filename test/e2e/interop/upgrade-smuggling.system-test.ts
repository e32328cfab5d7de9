/**
 * With httptools, uvicorn ends a request with Upgrade at its header, and reads the body as further
 * requests. No limit would see those requests.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { rawRequest } from '../../support/clients/raw-http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { respondsOk, startReadyServer } from '../../support/servers/ready-server.ts';
import { requireServer, UVICORN } from '../../support/servers/servers.ts';

/** Responds with the path, the size of the body, and the number of logins so far. */
const APP = `
logins = 0

async def app(scope, receive, send):
    global logins
    logins += scope["path"] == "/login"
    size, more = 0, True
    while more:
        message = await receive()
        size += len(message.get("body", b""))
        more = message.get("more_body")
    text = f"{scope['path']}, {size} bytes, {logins} logins".encode()
    headers = [(b"content-length", b"%d" % len(text))]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body", "body": text})
`;

const BODY_BYTES = 65_536;

async function startUvicorn() {
  const program = requireServer('uvicorn-httptools');
  const dir = temporaryFolder('smuggling');
  writeFileSync(join(dir, 'app.py'), APP);
  const port = await freePort();
  const origin = `http://127.0.0.1:${port}`;
  const server = await startReadyServer({
    name: 'uvicorn',
    program,
    args: ['app:app', '--http', 'httptools', '--lifespan', 'off', '--port', String(port)],
    dir,
    env: { PYTHONPATH: UVICORN },
    ready: () => respondsOk(origin),
  });
  return { origin, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

/**
 * Returns an upgrade whose body ends with `hidden`. The padding makes that end arrive in a later
 * read than the header. Servers skip empty lines between requests.
 */
function upgradeWith(hidden: string): string {
  return (
    `POST /page HTTP/1.1\r\nHost: h\r\nX-Padding: ${'a'.repeat(14_000)}\r\n` +
    `Connection: Upgrade\r\nUpgrade: example\r\nContent-Length: ${BODY_BYTES}\r\n\r\n` +
    hidden.padStart(BODY_BYTES, '\n')
  );
}

test('uvicorn reads the body of an upgrade as a body, not as requests', async (t) => {
  await using server = await startUvicorn();
  await using app = await startInProcess({
    upstreams: { app: { servers: [server.origin] } },
    routes: [{ upstream: 'app' }],
  });
  const login = 'POST /login HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n';
  const unfinished = 'GET /chosen-by-attacker HTTP/1.1\r\nX-Rest: ';

  for (let attempt = 0; attempt < 20; attempt++) {
    const attack = await rawRequest(t, app.port, upgradeWith(login + unfinished));
    const visit = await rawRequest(t, app.port, 'GET /account HTTP/1.1\r\nHost: h\r\n\r\n');
    assert.equal(visit.body, '/account, 0 bytes, 0 logins');
    assert.equal(attack.body, `/page, ${BODY_BYTES} bytes, 0 logins`);
  }
});
