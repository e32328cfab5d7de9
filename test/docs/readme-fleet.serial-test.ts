/**
 * Runs the README's commands for two instances, on free ports. The test needs an idle machine,
 * because the commands keep the default `redis.timeout`, and a window of 10 seconds.
 */
import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import { text } from 'node:stream/consumers';
import { it } from 'node:test';
import { ROOT, readRecipe } from '../support/docs/markdown.ts';
import { spawnOwned } from '../support/machine/child.ts';
import { freePort } from '../support/machine/free-port.ts';
import { requireServer } from '../support/servers/servers.ts';
import { eventually } from '../support/time/eventually.ts';

const SECTION = 'Share the limit between two instances';
const PORT = /\b(?:6380|808[12]|908[67])\b/g;
/** A range of ports in a URL for curl, such as `:[8081-8082]`. */
const PORT_RANGE = /:\[(\d+)-(\d+)\]/g;

/** Replaces each port. A range of two ports becomes a list, because free ports may have gaps. */
async function withFreePorts(commands: string): Promise<string> {
  const ports = new Map<string, number>();
  for (const port of new Set(commands.match(PORT))) ports.set(port, await freePort());

  return commands
    .replaceAll(PORT_RANGE, (range, first: string, last: string) => {
      assert.equal(Number(last), Number(first) + 1, range);
      return `:{${first},${last}}`;
    })
    .replaceAll(PORT, (port) => String(ports.get(port)));
}

it('two instances share the limit as the README shows, and all servers stop', async (t) => {
  const programs = [process.execPath, requireServer('redis-server'), requireServer('curl')];
  const commands = await withFreePorts(readRecipe(SECTION, 'README.md', 'sh'));
  const { pid, stdout, stderr } = spawnOwned('bash', ['-c', commands], {
    cwd: ROOT,
    env: { ...process.env, PATH: [...programs.map(dirname), process.env['PATH']].join(':') },
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
  });
  assert.ok(pid && stdout && stderr);
  // All servers inherit the standard error of the shell, so it ends when the last server stops.
  let messages = '';
  stderr.on('data', (chunk) => {
    messages += chunk;
  });
  t.after(() => {
    if (!stderr.readableEnded) process.kill(-pid, 'SIGKILL');
  });

  const printed = await text(stdout);

  const shown = readRecipe(SECTION, 'README.md', 'text');
  assert.equal(printed.trim(), shown.trim(), `${printed}\n${messages}`);
  await eventually('all servers have stopped', () => stderr.readableEnded);
});
