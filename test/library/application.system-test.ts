/** Runs the application of the guide to the library in four processes. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { describe, it } from 'node:test';
import { HttpConnection, request } from '../support/clients/http.ts';
import { ROOT, readPage } from '../support/docs/markdown.ts';
import { end, spawnOwned } from '../support/machine/child.ts';
import { freePort } from '../support/machine/free-port.ts';
import { startRedis } from '../support/servers/redis.ts';
import { eventually } from '../support/time/eventually.ts';

const GUIDE = 'docs/guides/limit-a-nodejs-application.md';
const LIMIT = 100;

describe(`the application in ${GUIDE}`, () => {
  it(`allows exactly ${LIMIT} requests per minute in four processes`, async (t) => {
    const [block] = readPage(GUIDE).blocks.filter(({ info }) => info === 'js');
    assert.ok(block !== undefined);
    const code = block.text.replace("'sluice-gateway'", "'./src/library/index.ts'");
    await using redis = await startRedis();
    const started: ChildProcess[] = [];
    t.after(() => Promise.all(started.map((child) => end(child, 'SIGKILL'))));
    const ports = await Promise.all([1, 2, 3, 4].map(() => freePort()));
    for (const port of ports) {
      const env = { ...process.env, PORT: String(port), REDIS_URL: redis.url };
      const args = ['--input-type=module', '--eval', code];
      started.push(spawnOwned(process.execPath, args, { cwd: ROOT, env, stdio: 'inherit' }));
    }
    for (const port of ports) {
      await eventually('the application listens', async () => {
        await using connection = await HttpConnection.open(port);
        return !connection.ended;
      });
    }

    const replies = await Promise.all(
      Array.from({ length: 2 * LIMIT }, (_, i) => request({ port: ports[i % ports.length] ?? 0 })),
    );
    const allowed = replies.filter(({ status }) => status === 200);
    assert.equal(allowed.length, LIMIT);
    assert.ok(replies.every(({ status }) => status === 200 || status === 429));
  });
});
