/** Sluice between nginx and gunicorn, connected by Unix sockets. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { spawnOwned } from '../../support/machine/child.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startReadyServer } from '../../support/servers/ready-server.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { eventually } from '../../support/time/eventually.ts';

interface Reply {
  readonly status: number | undefined;
  readonly text: string;
}

/** @param target `socketPath`, or the port of nginx and the address of the client */
async function request(target: object, headers: Record<string, string> = {}): Promise<Reply> {
  const [response] = await once(get({ agent: false, headers, ...target }), 'response');
  return {
    status: response.statusCode,
    text: (await response.setEncoding('utf8').toArray()).join(''),
  };
}

const APP = `
def application(environ, start_response):
    start_response("200 OK", [])
    return [f'{environ["HTTP_HOST"]} for {environ.get("HTTP_X_FORWARDED_FOR")}'.encode()]
`;

describe('Unix sockets', () => {
  const dir = temporaryFolder('unix');
  const app = join(dir, 'app.sock');
  let gunicorn: AsyncDisposable;
  before(async () => {
    writeFileSync(join(dir, 'app.py'), APP);
    gunicorn = await startReadyServer({
      name: 'gunicorn',
      program: requireServer('gunicorn'),
      args: ['--bind', `unix:${app}`, 'app:application'],
      dir,
      ready: async () => (await request({ socketPath: app })).status === 200,
      // SIGKILL would leave its worker running.
      stopSignal: 'SIGQUIT',
    });
  });
  after(() => gunicorn[Symbol.asyncDispose]());

  const start = (socket: string, settings: object = {}) =>
    startInProcess({
      listen: `unix:${socket}`,
      upstreams: { app: { servers: [`unix:${app}`], preserveHost: false } },
      routes: [{ upstream: 'app', limits: ['per-client'] }],
      limits: { 'per-client': { key: 'ip', rate: '2/1h' } },
      ...settings,
    });

  it('nginx is a trusted proxy with trustedProxies: [unix]', async () => {
    const socketPath = join(dir, 'trusted.sock');
    await using gateway = await start(socketPath, { trustedProxies: ['unix'] });
    const port = await freePort();
    const temp = temporaryFolder('nginx');
    writeFileSync(
      join(temp, 'nginx.conf'),
      'daemon off; master_process off; pid pid; error_log stderr; ' +
        'events {} http { access_log off;\n' +
        '       client_body_temp_path a; proxy_temp_path b; fastcgi_temp_path c; ' +
        'uwsgi_temp_path d; scgi_temp_path e;\n' +
        `       server { listen 127.0.0.1:${port}; location / {\n` +
        `         proxy_pass http://unix:${socketPath}; ` +
        'proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; } } }',
    );
    const statuses: (number | undefined)[] = [];
    await using _nginx = await startReadyServer({
      name: 'nginx',
      program: requireServer('nginx'),
      args: ['-p', temp, '-c', 'nginx.conf', '-e', 'stderr'],
      dir: temp,
      ready: async () =>
        (await request({ port, host: '127.0.0.1', localAddress: '127.0.0.9' })).status === 200,
    });
    for (const localAddress of ['127.0.0.2', '127.0.0.2', '127.0.0.2', '127.0.0.3']) {
      const { status, text } = await request({ port, host: '127.0.0.1', localAddress });
      statuses.push(status);
      if (status === 200) assert.equal(text, `localhost for ${localAddress}`);
    }
    assert.deepEqual(statuses, [200, 200, 429, 200]);
    assert.doesNotMatch(gateway.stdout(), /trustedProxies/);
  });

  it('other callers share one counter, with a warning', async () => {
    const socketPath = join(dir, 'shared.sock');
    await using gateway = await start(socketPath, { trustedProxies: ['0.0.0.0/0'] });
    const replies: Reply[] = [];
    for (const client of ['192.0.2.1', '192.0.2.2', '192.0.2.3'])
      replies.push(await request({ socketPath }, { 'X-Forwarded-For': client }));
    assert.deepEqual(
      replies.map(({ status }) => status),
      [200, 200, 429],
    );
    assert.equal(replies[0]?.text, 'localhost for None');
    const hints = await eventually('the warning', () => {
      const found = logLines(gateway).flatMap(({ level, hint }) =>
        level === 'warn' ? [String(hint)] : [],
      );
      return found.length > 0 && found;
    });
    assert.equal(hints.length, 1);
    assert.match(hints[0] ?? '', /^Set trustedProxies: \[unix\]/);
  });

  it('replaces the socket of a crashed instance, but no live socket or other file', async () => {
    const socketPath = join(dir, 'crashed.sock');
    const server = `require('node:net').createServer().listen(${JSON.stringify(socketPath)})`;
    const child = spawnOwned(process.execPath, ['-e', server], { stdio: 'ignore' });
    await eventually('the socket', () => existsSync(socketPath));
    child.kill('SIGKILL');
    await once(child, 'exit');
    {
      await using _gateway = await start(socketPath);
      await assert.rejects(
        start(socketPath),
        /cannot listen on unix:.*crashed\.sock: address in use/,
      );
      assert.equal((await request({ socketPath })).status, 200);
    }
    assert.equal(existsSync(socketPath), false);
    writeFileSync(socketPath, 'text');
    await assert.rejects(start(socketPath), /address in use/);
    assert.equal(readFileSync(socketPath, 'utf8'), 'text');
    rmSync(socketPath);
  });
});
