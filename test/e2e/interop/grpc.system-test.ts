/** gRPC through Sluice, with a real client and a real server. */
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import type { TestContext } from 'node:test';
import { it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { end, spawnOwned } from '../../support/machine/child.ts';
import { requireServer } from '../../support/servers/servers.ts';

/** A script that is both a gRPC server and its client. */
interface PythonScript {
  /** The port of the server. */
  readonly port: number;
  /** Lets the client make its calls to the port of a gateway, and returns the results. */
  callThrough(port: number): Promise<unknown>;
}

/** Starts a script of `test/support/clients/`, which ends with the test. */
async function startPython(
  t: TestContext,
  name: string,
  args: readonly string[] = [],
): Promise<PythonScript> {
  requireServer('python3-grpcio');
  const script = fileURLToPath(new URL(`../../support/clients/${name}`, import.meta.url));
  // The Python of Debian, which has this package.
  const python = spawnOwned('/usr/bin/python3', [script, ...args], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.after(() => end(python, 'SIGKILL'));
  const { stdin, stdout } = python;
  assert.ok(stdin !== null && stdout !== null);

  const lines = createInterface(stdout)[Symbol.asyncIterator]();
  const { value: serverPort } = await lines.next();
  return {
    port: Number(serverPort),
    async callThrough(port) {
      stdin.write(`${port}\n`);
      const { value: results } = await lines.next();
      return JSON.parse(results ?? 'null');
    },
  };
}

it('a client and a server in Python use gRPC through Sluice, with TLS on both sides', async (t) => {
  const files = await createCertificates();
  t.after(() => files.remove());
  const python = await startPython(t, 'grpc_calls.py', [files.ca, files.cert, files.key]);
  await using app = await startInProcess({
    tls: { certificates: [{ cert: files.cert, key: files.key }] },
    upstreams: {
      echo: { servers: [`https://127.0.0.1:${python.port}`], http2: true, tls: { ca: files.ca } },
    },
    routes: [
      { match: { path: '/test.Echo/Limited' }, upstream: 'echo', limits: ['slow'] },
      { match: { path: '/test.Echo/*' }, upstream: 'echo' },
    ],
    limits: { slow: { key: 'ip', rate: '1/3s' } },
  });
  assert.deepEqual(await python.callThrough(app.port), {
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

it('a healthy stream does not notice calls on its channel that fail, expire or stall', async (t) => {
  const python = await startPython(t, 'grpc_failures.py');
  await using app = await startInProcess({
    upstreams: { main: { servers: [`http://127.0.0.1:${python.port}`], http2: true } },
    routes: [{ match: { path: '/test.Failures/*' }, upstream: 'main' }],
  });
  assert.deepEqual(await python.callThrough(app.port), {
    'healthy stream': 'OK',
    'trailing spaces': {
      errors: { 'INVALID_ARGUMENT: unknown user:': 20 },
      metadata: 'Bearer',
      'healthy stream': 'OK',
    },
    'expired deadlines': { calls: { DEADLINE_EXCEEDED: 1_500 }, 'healthy stream': 'OK' },
    'stalled uploads': { calls: { OK: 200 }, 'open uploads': 10, 'healthy stream': 'OK' },
    'end of the healthy stream': 'OK',
  });
});
