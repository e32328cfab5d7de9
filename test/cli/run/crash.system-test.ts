/** Bugs in real processes and threads, which a module adds before the program starts. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { pathToFileURL } from 'node:url';
import { runSluice, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { eventually } from '../../support/time/eventually.ts';

const folder = temporaryFolder('crash');

const FRAME = /at (?:\w+\.)?bug .*\.mjs:\d+:\d+/;
const CONFIG = {
  listen: '127.0.0.1:0',
  admin: { listen: '127.0.0.1:0' },
  routes: [{ respond: {} }],
};

/** Returns the environment in which each process and thread first runs this statement. */
function envWith(name: string, statement: string): Record<string, string> {
  const file = join(folder, `${name}.mjs`);
  const lines = [
    "import cluster from 'node:cluster';",
    "import { isMainThread } from 'node:worker_threads';",
    "function bug() { throw new Error('a bug'); }",
    statement,
  ];
  writeFileSync(file, lines.join('\n'));
  return { NODE_OPTIONS: `--import ${pathToFileURL(file)}` };
}

describe('a bug shows its stack', () => {
  it('in a command', async () => {
    const env = envWith('command', 'process.stdout.write = bug;');
    const { code, stderr } = await runSluice(['schema'], { env });
    assert.equal(code, 70);
    assert.match(stderr, /^sluice: internal error: a bug\n/);
    assert.match(stderr, FRAME);
  });

  it('in a rejected promise that nothing handles', async () => {
    const env = envWith('promise', 'process.stdout.write = () => Promise.resolve().then(bug);');
    const { code, stderr } = await runSluice(['schema'], { env });
    assert.equal(code, 70);
    assert.match(stderr, FRAME);
  });

  it('in a worker', async () => {
    const file = join(folder, 'workers.yaml');
    writeFileSync(file, JSON.stringify({ ...CONFIG, workers: 2 }));
    const crashAtStart = '(message) => message.calls && setImmediate(bug)';
    const env = envWith('worker', `if (cluster.isWorker) process.on('message', ${crashAtStart});`);
    const { code, stderr } = await runSluice(['run', file], { env });
    assert.equal(code, 70);
    assert.match(stderr, /internal error in a worker: a bug\n/);
    assert.match(stderr, FRAME);
  });

  it('in the thread of a reload, and the instance keeps running', async () => {
    const env = envWith('thread', 'if (!isMainThread) bug();');
    await using gateway = await startAsChildProcess({ config: CONFIG, env });
    await fetch(`${gateway.adminUrl}/v1/reload`, { method: 'POST' });
    await eventually('the stack is logged', () => FRAME.test(gateway.stdout()));
    assert.equal((await fetch(`${gateway.adminUrl}/readyz`)).status, 200);
  });
});
