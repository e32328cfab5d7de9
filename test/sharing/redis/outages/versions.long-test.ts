/** Runs the tests of failures against other servers than the Redis of all other tests. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { spawnOwned } from '../../../support/machine/child.ts';
import { requireServer } from '../../../support/servers/servers.ts';

const SERVERS = ['redis-6.2', 'valkey'] as const;
const FILES = [
  'single-server-errors.system-test.ts',
  'cluster-and-sentinel-errors.system-test.ts',
  'frozen-server.system-test.ts',
];

// The tests mostly wait, so both servers are tested at the same time.
describe('the tests of failures', { concurrency: SERVERS.length }, () => {
  for (const server of SERVERS) {
    describe(`with ${server}`, { concurrency: false }, () => {
      for (const file of FILES) {
        it(file, async () => {
          requireServer(server);
          // With this variable, the child would report in the binary format of the test runner.
          const env = { ...process.env, NODE_TEST_CONTEXT: undefined, SLUICE_TEST_REDIS: server };
          const path = fileURLToPath(new URL(file, import.meta.url));
          const child = spawnOwned(process.execPath, [path], {
            env,
            stdio: ['ignore', 'pipe', 'inherit'],
          });
          assert.ok(child.stdout !== null);

          const [output] = await Promise.all([text(child.stdout), once(child, 'close')]);
          assert.equal(child.exitCode, 0, output);
        });
      }
    });
  }
});
