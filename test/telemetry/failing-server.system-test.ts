/** The access log names the server that has sent a 5xx, and the runbook counts these lines. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http2';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { rawRequest } from '../support/clients/raw-http.ts';
import { readRecipe } from '../support/docs/markdown.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { MAIN_FILE, startAsChildProcess } from '../support/instances/gateway-process.ts';
import { freePort } from '../support/machine/free-port.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { requireServer } from '../support/servers/servers.ts';
import { DnsServer, usingNameServer } from '../support/stand-ins/dns-server.ts';
import type { Handler } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

type Instance = Pick<RunningApp, 'port' | 'stdout'>;

/** Used by this test only. */
const NET = '127.0.73';

const failing: Handler = (_request, response) => response.writeHead(500).end();

/** Responds with the status in the path, such as `/503`. */
const statusOfPath: Handler = ({ url = '' }, response) =>
  response.writeHead(Number(url.slice(1))).end();

function start(upstream: object, log: object = {}): Promise<RunningApp> {
  return startInProcess({ upstreams: { app: upstream }, routes: [{ upstream: 'app' }], log });
}

/** Waits for `count` lines of requests, and returns the status and the server of each line. */
async function logged(app: Instance, count: number): Promise<unknown[][]> {
  const lines = () => logLines(app).filter(({ msg }) => msg === 'request');
  await eventually('all requests are logged', () => lines().length >= count);
  return lines().map(({ status, server }) => [status, server]);
}

async function send({ port }: Instance, ...paths: string[]): Promise<void> {
  for (const path of paths) await request({ port, path });
}

/** Saves the log, runs the runbook's command, and returns its lines without their indentation. */
function countErrors(app: Instance): string[] {
  const folder = temporaryFolder('failing-server');
  // A log that also has standard error contains lines that are not JSON.
  writeFileSync(join(folder, 'sluice.log'), `sluice 0.1.0 listening\n${app.stdout()}`);

  const runbook = 'docs/guides/respond-to-an-incident.md';
  const [command = ''] = readRecipe('SluiceUpstreamErrorsFast', runbook, 'console').split('\n');
  const script = command.replace('$ jq', requireServer('jq'));
  const output = execFileSync('sh', ['-c', script], { cwd: folder, encoding: 'utf8' });
  return output
    .trim()
    .split('\n')
    .map((line) => line.trim());
}

describe('the line of a response from an upstream', () => {
  it('names the server for a 5xx, and for no other status', async () => {
    await using server = await startUpstream(statusOfPath);
    await using app = await start({ servers: [server.url] });

    await send(app, '/200', '/429', '/499', '/500', '/503', '/599');

    assert.deepEqual(await logged(app, 6), [
      [200, undefined],
      [429, undefined],
      [499, undefined],
      [500, server.url],
      [503, server.url],
      [599, server.url],
    ]);
  });

  it('names a server that uses HTTP/2', async (t) => {
    const port = await freePort();
    const server = createServer((_request, response) => response.writeHead(500).end());
    await once(server.listen(port, '127.0.0.1'), 'listening');
    t.after(() => server.close());
    const url = `http://127.0.0.1:${port}`;
    await using app = await start({ servers: [url], http2: true });

    await send(app, '/');

    assert.deepEqual(await logged(app, 1), [[500, url]]);
  });

  it('names the server of the last attempt after a retry', async () => {
    await using closing = await startUpstream(({ socket }) => socket.destroy());
    await using server = await startUpstream(failing);
    await using app = await start({ servers: [closing.url, server.url], retries: 1 });

    await send(app, '/', '/');

    assert.ok(closing.requests > 0, 'a request was retried');
    assert.deepEqual(await logged(app, 2), [
      [500, server.url],
      [500, server.url],
    ]);
  });

  it('names a server that refuses a WebSocket', async (t) => {
    await using server = await startUpstream(failing);
    await using app = await start({ servers: [server.url] });

    const upgrade = 'Connection: Upgrade\r\nUpgrade: websocket';
    await rawRequest(t, app.port, `GET / HTTP/1.1\r\nHost: h\r\n${upgrade}\r\n\r\n`);

    assert.deepEqual(await logged(app, 1), [[500, server.url]]);
  });

  it('has the IP address of the server if its name has several', async (t) => {
    const dns = await DnsServer.start(`${NET}.53`);
    t.after(() => dns.stop());
    dns.records.set('app.test', [`${NET}.1`, `${NET}.2`]);
    const port = await freePort();
    await using _healthy = await startUpstream(undefined, `${NET}.1`, port);
    await using _broken = await startUpstream(failing, `${NET}.2`, port);
    const url = `http://app.test:${port}`;
    await using app = await startAsChildProcess({
      program: [...usingNameServer(t, `${NET}.53`), process.execPath, MAIN_FILE],
      config: {
        listen: '127.0.0.1:0',
        admin: { listen: '127.0.0.1:0' },
        upstreams: { app: { servers: [url] } },
        routes: [{ upstream: 'app' }],
      },
    });

    await eventually('a line names the IP address', async () => {
      await send(app, '/');
      return logLines(app).some(
        ({ status, server }) => status === 500 && server === `${url} (${NET}.2)`,
      );
    });
  });
});

describe('the command of the runbook', () => {
  it('counts the errors by server, and a server stays in rotation despite them', async () => {
    await using flaky = await startUpstream(statusOfPath);
    await using broken = await startUpstream(failing);
    await using app = await start({ servers: [flaky.url, broken.url] });

    await send(app, '/503', '/503', ...Array.from({ length: 38 }, () => '/200'));
    await logged(app, 40);

    assert.deepEqual(countErrors(app), [`20 app ${broken.url} 500`, `1 app ${flaky.url} 503`]);
  });

  it('misses the 5xx responses that log.access omits, but no failed connection', async () => {
    await using server = await startUpstream(failing);
    await using app = await start({ servers: [server.url] }, { access: 0 });

    await send(app, '/', '/');
    await server.close();
    await send(app, '/');

    assert.deepEqual(await logged(app, 1), [[502, server.url]]);
    assert.deepEqual(countErrors(app), [`1 app ${server.url} 502`]);
  });
});
