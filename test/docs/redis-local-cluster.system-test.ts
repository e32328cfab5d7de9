/** Runs the commands of docs/guides/set-up-redis.md for a local Cluster, on free ports. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { dirname } from 'node:path';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { readSections } from '../support/docs/markdown.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { spawnOwned } from '../support/machine/child.ts';
import { freePort } from '../support/machine/free-port.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { requireServer } from '../support/servers/servers.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

const SHARD_PORT = /\b700[123]\b/g;

/** Returns the blocks of the section, with free ports for the shards. */
async function readCommands(): Promise<readonly string[]> {
  const sections = readSections('docs/guides/set-up-redis.md');
  const blocks = sections.find(({ title }) => title === 'Local Cluster')?.blocks ?? [];
  const ports = new Map<string, number>();
  for (const inGuide of new Set(blocks[0]?.text.match(SHARD_PORT))) {
    ports.set(inGuide, await freePort());
  }
  return blocks.map(({ text }) => text.replaceAll(SHARD_PORT, (port) => String(ports.get(port))));
}

it('the guide starts a local Cluster, in which Sluice counts, and stops it', async (t) => {
  const programs = [requireServer('redis-server'), requireServer('redis-cli')];
  const [startShards, runSluice, stopShards] = await readCommands();
  assert.ok(startShards && runSluice && stopShards);
  const dir = temporaryFolder('local-cluster');
  const path = [...programs.map(dirname), process.env['PATH']].join(':');
  const env = { ...process.env, PATH: path, TMPDIR: dir };

  const shell = spawnOwned('sh', ['-ec', startShards], {
    env,
    stdio: ['ignore', 'ignore', 'pipe'],
    detached: true,
  });
  const { pid, stderr } = shell;
  assert.ok(pid && stderr);
  // The shards inherit the standard error of the shell, so it ends when the last shard stops.
  stderr.resume();
  t.after(() => {
    if (!stderr.readableEnded) process.kill(-pid, 'SIGKILL');
  });
  assert.deepEqual(await once(shell, 'exit'), [0, null]);

  await using upstream = await startUpstream();
  const [, , ...args] = runSluice
    .replaceAll(/127\.0\.0\.1:(?:8082|9086)\b/g, '127.0.0.1:0')
    .replace('http://127.0.0.1:3000', upstream.url)
    .trim()
    .split(/[\s\\]+/);
  await using gateway = await startAsChildProcess({ args });
  const seed = /--redis-cluster redis:\/\/(\S+?),/.exec(runSluice)?.[1];
  await eventually('a shard has the counter', async () => {
    await request({ port: gateway.port });
    const search = `redis-cli --cluster call ${seed} KEYS '*per-client*' | grep -q per-client:`;
    const [code] = await once(spawnOwned('sh', ['-c', search], { env, stdio: 'ignore' }), 'exit');
    return code === 0;
  });

  await once(spawnOwned('sh', ['-ec', stopShards], { env, stdio: 'ignore' }), 'exit');
  await eventually('all shards have stopped', () => stderr.readableEnded);
});
