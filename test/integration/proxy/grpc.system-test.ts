/** gRPC through Sluice, with a real client and a real server. */
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import { it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { logLines, startApp } from '../../support/app.ts';
import { createCertificates } from '../../support/certificates.ts';
import { end, spawnOwned } from '../../support/child.ts';
import { requireServer } from '../../support/servers.ts';

it('a client and a server in Python use gRPC through Sluice, with TLS on both sides', async (t) => {
  const files = await createCertificates();
  t.after(() => files.remove());
  requireServer('python3-grpcio');
  const script = fileURLToPath(new URL('../../support/grpc_calls.py', import.meta.url));
  // The Python of Debian, which has this package.
  const python = spawnOwned('/usr/bin/python3', [script, files.ca, files.cert, files.key], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.after(() => end(python, 'SIGKILL'));
  assert.ok(python.stdin !== null && python.stdout !== null);
  const lines = createInterface(python.stdout)[Symbol.asyncIterator]();
  const { value: port } = await lines.next();
  await using app = await startApp({
    tls: { certificates: [{ cert: files.cert, key: files.key }] },
    upstreams: {
      echo: { servers: [`https://127.0.0.1:${port}`], http2: true, tls: { ca: files.ca } },
    },
    routes: [
      { match: { path: '/test.Echo/Limited' }, upstream: 'echo', limits: ['slow'] },
      { match: { path: '/test.Echo/*' }, upstream: 'echo' },
    ],
    limits: { slow: { key: 'ip', rate: '1/3s' } },
  });
  python.stdin.write(`${app.port}\n`);
  const { value: results } = await lines.next();
  assert.deepEqual(JSON.parse(results ?? 'null'), {
    metadata: true,
    'large messages': true,
    'parallel calls': 300,
    upload: 'ab',
    conversation: ['ab', 'cd'],
    cancellation: true,
    deadline: 'DEADLINE_EXCEEDED: Deadline Exceeded',
    retries: ['OK', 'OK'],
    'unknown method': 'UNIMPLEMENTED: Method not found!',
    'unknown route': 'UNIMPLEMENTED: No route matches the request.',
  });
  assert.equal(logLines(app).filter((line) => line['status'] === 429).length, 1);
});
