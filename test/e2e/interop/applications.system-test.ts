/** Common clients and servers work through Sluice. */
import assert from 'node:assert/strict';
import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { WebSocket } from 'ws';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import { respondsOk, startReadyServer } from '../../support/servers/ready-server.ts';
import { requireServer } from '../../support/servers/servers.ts';
import type { Handler } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

/**
 * Commands, and what they print. `$URL` is the address of the server through Sluice, and `$F` a
 * folder with the files `big` (3 MB) and `small` (`a=1`).
 */
const CASES: readonly (readonly [
  server: string,
  what: string,
  commands: string,
  output: string,
])[] = [
  ['buffered', 'small upload of unknown length', 'curl -sT - $URL/form < $F/small', 'PUT 3'],
  ['gunicorn', 'large upload of unknown length', 'curl -sT - $URL/stream < $F/big', 'PUT 3000000'],
  [
    'gunicorn',
    'upload with Expect: 100-continue',
    'curl -sT $F/big -H "Expect: 100-continue" $URL/form',
    'PUT 3000000',
  ],
  [
    'buffered',
    'HTTP/2 upload of unknown length',
    'curl -sT - --http2-prior-knowledge $URL/form < $F/small',
    'PUT 3',
  ],
  [
    'gunicorn',
    'POST that offers an upgrade to HTTP/2',
    'curl -s --http2 -d @$F/small $URL/form',
    'POST 3',
  ],
  ['gunicorn', 'HTTP/1.0 client', 'curl -s0 -d @$F/small $URL/form', 'POST 3'],
  ['gunicorn', 'file name in UTF-8', 'curl -sOJ $URL/form; ls', 'café'],
  ['uvicorn', 'upload of unknown length', 'curl -sT - $URL < $F/big', 'PUT 3000000 0'],
  [
    'uvicorn',
    'large cookie',
    'curl -sH "Cookie: a=$(head -c 12000 /dev/zero | tr "\\0" x)" $URL',
    'GET 0 12002',
  ],
  [
    'nginx',
    'size of a file',
    'curl -sI $URL/big | grep -o "Content-Length: [0-9]*"',
    'Content-Length: 3000000',
  ],
  [
    'nginx',
    'resumed download',
    'head -c 999999 $F/big > a; curl -sC - -o a $URL/big; cmp a $F/big && echo same',
    'same',
  ],
  [
    'nginx',
    'unchanged file',
    'curl -so a --etag-save tag $URL/small; ' +
      'curl -s --etag-compare tag -w "%{http_code}" $URL/small',
    '304',
  ],
  [
    'nginx',
    'HTTP/1.0 client that keeps its connections',
    'ab -qkn 100 -c 4 -H "Host: nginx.localhost" $ANY/small | ' +
      'grep -Eo "^(Failed|Keep-Alive) .*" | tr -s " "',
    'Failed requests: 0\nKeep-Alive requests: 100',
  ],
  [
    'git',
    'push and clone',
    `git clone -q $URL/repo a 2> log; cp $F/big a; cd a; git add big; ` +
      `git -c user.name=a -c user.email=a commit -qm a;
     git push -q origin HEAD; git clone -q $URL/repo ../b; cmp big ../b/big && echo same`,
    'same',
  ],
  [
    'etcd',
    'gRPC stream in both directions',
    `etcdctl watch a --rev=1 > log & etcdctl put a 1; ` +
      `until [ "$(wc -l < log)" = 3 ]; do sleep 0.01; done; kill $!; cat log`,
    'OK\nPUT\na\n1',
  ],
  ['etcd', 'gRPC stream to the client', 'etcdctl snapshot save a 2> log', 'Snapshot saved at a'],
];

/**
 * Runs Git's server for each request. It is a CGI program, whose response header has no status
 * line.
 */
function serveGit(folder: string): Handler {
  return (request) => {
    const { socket, method, headers, url = '' } = request;
    const [path, query] = url.split('?');
    const env = {
      ...process.env,
      ...{
        GIT_PROJECT_ROOT: folder,
        GIT_HTTP_EXPORT_ALL: '1',
        PATH_INFO: path,
        QUERY_STRING: query,
      },
      ...{
        REQUEST_METHOD: method,
        CONTENT_TYPE: headers['content-type'],
        CONTENT_LENGTH: headers['content-length'],
      },
      HTTP_CONTENT_ENCODING: headers['content-encoding'],
    };
    const program = spawn('git', ['http-backend'], { env, stdio: ['pipe', 'pipe', 'inherit'] });
    request.pipe(program.stdin);
    socket.write('HTTP/1.1 200 OK\r\nConnection: close\r\n');
    program.stdout.pipe(socket);
  };
}

const nginxConfig = (folder: string, port: number): string => `
  daemon off; master_process off; pid ${folder}/pid; events {}
  http {
    ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
      .map((name) => `${name}_temp_path ${folder}/${name};`)
      .join(' ')}
    access_log off;
    server { listen 127.0.0.1:${port}; root ${folder}; }
  }`;

describe('through Sluice', () => {
  const folder = temporaryFolder('applications');
  const servers = new AsyncDisposableStack();
  let app: RunningApp;

  /**
   * Starts a server on a free port.
   * @returns its URL
   */
  async function start(
    name: 'gunicorn' | 'uvicorn' | 'nginx',
    args: (port: number) => string[],
  ): Promise<string> {
    const port = await freePort();
    const url = `http://127.0.0.1:${port}`;
    const server = await startReadyServer({
      name,
      program: requireServer(name),
      args: args(port),
      dir: temporaryFolder(name),
      env: {
        PYTHONPATH: fileURLToPath(new URL('../../support/servers', import.meta.url)),
        PYTHONDONTWRITEBYTECODE: '1',
      },
      ready: () => respondsOk(`${url}/small`),
    });
    servers.use(server);
    return url;
  }

  before(async () => {
    for (const name of ['ab', 'curl', 'git', 'etcdctl'] as const) requireServer(name);
    writeFileSync(join(folder, 'small'), 'a=1');
    writeFileSync(join(folder, 'big'), Buffer.alloc(3_000_000, 'sluice '));
    const repository = join(folder, 'repo');
    execFileSync('git', ['init', '-q', '--bare', repository]);
    execFileSync('git', ['-C', repository, 'config', 'http.receivepack', 'true']);
    const git = servers.use(await startUpstream(serveGit(folder)));
    const [etcd, gunicorn, uvicorn, nginx] = await Promise.all([
      startEtcd(),
      start('gunicorn', (port) => ['--threads', '4', '-b', `127.0.0.1:${port}`, 'uploads:wsgi']),
      start('uvicorn', (port) => ['--port', `${port}`, 'uploads:asgi']),
      start('nginx', (port) => {
        writeFileSync(join(folder, 'nginx.conf'), nginxConfig(folder, port));
        return ['-c', join(folder, 'nginx.conf'), '-e', join(folder, 'error.log')];
      }),
    ]);
    servers.use(etcd);
    const urls = { gunicorn, uvicorn, nginx, git: git.url };
    const upstreams = Object.entries(urls).map(([name, url]) => [name, { servers: [url] }]);
    const routes = [...Object.keys(urls), 'buffered'].map((name) => ({
      match: { host: `${name}.localhost` },
      upstream: name,
    }));
    app = await startInProcess({
      upstreams: {
        ...Object.fromEntries(upstreams),
        // The guide recommends this buffer for Django. Without it, an upload of unknown length gets
        // a Content-Length only if it arrives within 50 ms, which curl can miss on a busy machine.
        buffered: { servers: [gunicorn], requestBufferBytes: '10MiB' },
        etcd: { servers: [etcd.endpoint], http2: true },
      },
      routes: [...routes, { upstream: 'etcd' }],
    });
    servers.use(app);
  });
  after(async () => {
    await servers.disposeAsync();
  });

  for (const [server, what, commands, output] of CASES) {
    it(`${server}: ${what}`, async () => {
      const urls = {
        URL: `http://${server}.localhost:${app.port}`,
        ANY: app.url,
        ETCDCTL_ENDPOINTS: app.url,
      };
      const { stdout } = await promisify(execFile)('sh', ['-c', commands], {
        cwd: temporaryFolder('run'),
        env: { ...process.env, ...urls, F: folder, ETCDCTL_API: '3' },
        timeout: PATIENCE_MS,
      });
      assert.equal(stdout.trim(), output);
    });
  }

  it('uvicorn: WebSocket', async () => {
    const socket = new WebSocket(app.url, { headers: { Host: 'uvicorn.localhost' } });
    await once(socket, 'open');
    socket.send('hello');
    const [data] = await once(socket, 'message');
    assert.equal(String(data), 'got hello');
    socket.terminate();
  });
});
