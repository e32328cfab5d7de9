/** Sluice before uWSGI and gunicorn, which end their connections in different ways. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { respondsOk, startReadyServer } from '../../support/servers/ready-server.ts';
import { requireServer } from '../../support/servers/servers.ts';

const CLIENTS = 4;
const POSTS = 200;
const UWSGI_ARGS = ['--wsgi-file', 'app.py', '--master', '--processes', '4', '--disable-logging'];

/** Appends each request body to a file, and responds with the port of its connection. */
const APP = `
def application(environ, start_response):
    with open("bodies", "ab") as file:
        file.write(environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0)))
    body = environ.get("REMOTE_PORT", "unknown").encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
`;

/** Starts a server with `args`, followed by its address, and sends it POSTs through Sluice. */
async function postThrough(
  name: 'uwsgi_python3' | 'gunicorn',
  args: readonly string[],
  posts = POSTS,
) {
  const program = requireServer(name);
  const dir = temporaryFolder('wsgi');
  writeFileSync(join(dir, 'app.py'), APP);
  const address = `127.0.0.1:${await freePort()}`;
  await using _server = await startReadyServer({
    name,
    program,
    args: [...args, address],
    dir,
    ready: () => respondsOk(`http://${address}`),
    // SIGKILL would leave its workers running.
    stopSignal: 'SIGQUIT',
  });
  await using app = await startInProcess({
    upstreams: { app: { servers: [`http://${address}`] } },
    routes: [{ upstream: 'app' }],
  });

  let sent = 0;
  /** For each POST that has succeeded, the port from which Sluice has sent it. */
  const ports: string[] = [];
  const runClient = async (): Promise<void> => {
    while (sent < posts) {
      const response = await fetch(app.url, { method: 'POST', body: `${sent++}\n` });
      const text = await response.text();
      if (response.ok) ports.push(text);
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, runClient));

  const bodies = readFileSync(join(dir, 'bodies'), 'utf8').trim().split('\n');
  assert.equal(new Set(bodies).size, bodies.length, 'no POST is processed twice');
  const notices = logLines(app).filter(({ msg }) => /closes connections/.test(String(msg)));
  return { answered: ports.length, connections: new Set(ports).size, notices: notices.length };
}

for (const mode of ['--http-socket', '--http']) {
  test(`uWSGI with ${mode} answers at least 995 of 1,000 POSTs of four clients`, async (t) => {
    const args = ['--plugin', 'http', ...UWSGI_ARGS, mode];
    const { answered, notices } = await postThrough('uwsgi_python3', args, 1_000);
    t.diagnostic(`${answered} answered`);
    assert.ok(answered >= 995, `${answered} answered`);
    assert.equal(notices, 1);
  });
}

test('uWSGI answers all POSTs if it adds Connection: close, as the reference advises', async () => {
  const args = [...UWSGI_ARGS, '--add-header', 'Connection: close', '--http-socket'];
  const { answered, notices } = await postThrough('uwsgi_python3', args);
  assert.deepEqual({ answered, notices }, { answered: POSTS, notices: 0 });
});

test('gunicorn without keep-alive answers all POSTs, because it announces each close', async () => {
  const { answered, notices } = await postThrough('gunicorn', ['app:application', '--bind']);
  assert.deepEqual({ answered, notices }, { answered: POSTS, notices: 0 });
});

test('gunicorn with keep-alive answers all POSTs, on connections that are reused', async () => {
  // By default, gunicorn closes a connection after two idle seconds. On a busy machine, a POST can
  // be on its way at that moment, and Sluice must not repeat it.
  const args = ['app:application', '--threads', '4', '--keep-alive', '600', '--bind'];
  const { answered, connections, notices } = await postThrough('gunicorn', args);
  assert.deepEqual({ answered, notices }, { answered: POSTS, notices: 0 });
  assert.ok(connections <= POSTS / 10, `${connections} connections`);
});
