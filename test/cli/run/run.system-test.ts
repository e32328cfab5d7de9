/** `sluice run` without a configuration file, and started by npm. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { WebSocket } from 'ws';
import { startDemoUpstream } from '../../../src/cli/run/demo-upstream.ts';
import { request } from '../../support/clients/http.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { eventually } from '../../support/time/eventually.ts';

const FREE_PORTS = ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'];

describe('sluice run', { concurrency: 3 }, () => {
  it('shows the limit of --limit, and logs no requests with --access-log off', async () => {
    const gateway = await startAsChildProcess({
      args: [...FREE_PORTS, '--limit', '3/1m', '--access-log', 'off'],
    });
    assert.equal((await request({ port: gateway.port })).status, 200);
    await gateway.stop();
    assert.match(
      gateway.stderr(),
      /^demo: an echo service with the limit 3\/1m\. Try:\n {2}for i in \$\(seq 5\);/m,
    );
    assert.doesNotMatch(gateway.stdout(), /"msg":"request"/);
  });

  for (const workers of [1, 2]) {
    it(`writes only JSON lines to standard output, with workers: ${workers}`, async () => {
      const listeners = { listen: '127.0.0.1:0', admin: { listen: '127.0.0.1:0' } };
      const config = { ...listeners, workers, routes: [{ respond: {} }] };
      await using gateway = await startAsChildProcess({ config });
      await request({ port: gateway.port });
      await gateway.stop();
      await eventually('the request is logged', () => gateway.stdout().includes('"msg":"request"'));

      for (const line of gateway.stdout().trimEnd().split('\n')) JSON.parse(line);
      assert.match(
        gateway.stderr(),
        /^sluice \S+ listening on \S+, admin on \S+ \(dashboard.*\)\n$/,
      );
    });
  }

  it('returns the messages of WebSockets of up to 64 KiB, if it has no upstream', async () => {
    const gateway = await startAsChildProcess({ args: FREE_PORTS });
    const client = new WebSocket(gateway.url.replace('http', 'ws'));
    await once(client, 'open');
    for (const data of ['hello', Buffer.alloc(65_536, 1)]) {
      client.send(data);
      const [received, isBinary] = (await once(client, 'message')) as [Buffer, boolean];
      assert.deepEqual([received, isBinary], [Buffer.from(data), typeof data !== 'string']);
    }
    client.send(Buffer.alloc(65_537));
    assert.deepEqual((await once(client, 'close'))[0], 1009);
    assert.equal((await request({ port: gateway.port })).status, 200);
    await gateway.stop();
  });

  it('does not store messages of a WebSocket for a client that does not read them', async (t) => {
    const demo = await startDemoUpstream();
    const client = new WebSocket(demo.origin.replace('http', 'ws'));
    t.after(async () => {
      client.terminate();
      await demo.close();
    });
    await once(client, 'open');
    client.send('hello');
    await once(client, 'message');
    client.pause();
    const count = 300;
    for (let i = 0; i < count; i++) client.send(Buffer.alloc(60_000));
    let unsent: number[] = [];
    const isStuck = () => {
      unsent = [client.bufferedAmount, ...unsent];
      return unsent[0] === unsent[1];
    };
    await eventually('nothing more is sent', isStuck, { every: 250 });
    assert.notEqual(unsent[0], 0, 'the demo has received all messages');
    let received = 0;
    client.on('message', () => received++);
    client.resume();
    await eventually('all messages are returned', () => received === count);
  });

  it('starts while Redis is unreachable', async () => {
    const flags = [
      '--upstream',
      'http://127.0.0.1:1',
      '--limit',
      '9/1m',
      '--redis',
      'redis://127.0.0.1:1',
    ];
    const gateway = await startAsChildProcess({ args: [...FREE_PORTS, ...flags] });
    assert.equal((await request({ port: gateway.port })).status, 502);
    assert.equal(await gateway.stop(), 0);
  });

  const dir = temporaryFolder('npx');
  mkdirSync(join(dir, 'node_modules/.bin'), { recursive: true });
  symlinkSync(
    fileURLToPath(new URL('../../../bin/sluice.cjs', import.meta.url)),
    join(dir, 'node_modules/.bin/sluice'),
  );

  const programs: Record<string, { program: string[]; cwd?: string }> = {
    'npm run start --': { program: ['/bin/sh', '-c', 'shift && exec npm start -- "$@"', 'sh'] },
    'npx sluice-gateway': { program: ['npx', 'sluice'], cwd: dir },
  };
  for (const [name, options] of Object.entries(programs)) {
    it(`recommends ${name}, if started so, and ends when that gets SIGTERM`, async () => {
      const gateway = await startAsChildProcess({ ...options, args: FREE_PORTS });
      await eventually('the hint', () =>
        gateway.stderr().includes(`your own service: ${name} --upstream`),
      );
      await gateway.stop();
      const isClosed = (): Promise<boolean> =>
        request({ port: gateway.port }).then(
          () => false,
          () => true,
        );
      await eventually('the port is free', isClosed);
    });
  }
});

describe('an https:// server that rejects other hosts than its own', () => {
  let certificates: Certificates;
  let url: string;
  const server = createServer((received, response) => {
    response.statusCode = `https://${received.headers.host}` === url ? 200 : 421;
    response.end(received.headers['x-forwarded-host']);
  });
  before(async () => {
    certificates = await createCertificates();
    const { cert, key } = await certificates.issue('localhost', 'DNS:localhost');
    server.setSecureContext({ cert: readFileSync(cert), key: readFileSync(key) });
    await new Promise<void>((resolve) => {
      server.listen(0, 'localhost', resolve);
    });
    url = `https://localhost:${(server.address() as AddressInfo).port}`;
  });
  after(() => {
    server.close();
    certificates.remove();
  });

  it('works with --upstream', async () => {
    const args = [...FREE_PORTS, '--upstream', url, '--limit', '9/1m'];
    await using gateway = await startAsChildProcess({
      args,
      env: { NODE_EXTRA_CA_CERTS: certificates.ca },
    });
    const response = await request({ port: gateway.port });
    assert.deepEqual([response.status, response.text()], [200, `127.0.0.1:${gateway.port}`]);
  });

  it('works with a file after a change that the log names', async () => {
    const upstreams = { api: { servers: [url], tls: { ca: certificates.ca } } };
    await using gateway = await startInProcess({ upstreams, routes: [{ upstream: 'api' }] });
    assert.equal((await request({ port: gateway.port })).status, 421);
    const hint = () => logLines(gateway).find(({ status }) => status === 421)?.['hint'];
    await eventually('the log line', () => hint() !== undefined);
    assert.match(String(hint()), /set upstreams\.api\.preserveHost: false/);
  });
});
