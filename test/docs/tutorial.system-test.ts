/** Types the commands of the tutorial into a shell, on free ports, and compares their output. */
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import type { Block } from '../support/docs/markdown.ts';
import { readSections } from '../support/docs/markdown.ts';
import { startShell } from '../support/docs/shell.ts';
import { freePort } from '../support/machine/free-port.ts';

const PAGE = 'docs/tutorial/README.md';
const PORT = /\b(?:3000|6380|808[0-2]|908[6-8])\b/g;

/** Returns the blocks between the installation and the demo, with free ports. */
async function readSteps(): Promise<readonly Block[]> {
  const sections = readSections(PAGE);
  const first = sections.findIndex(({ title }) => title === 'Get your first 429');
  const end = sections.findIndex(({ title }) => title === 'Watch the demo');
  assert.ok(first >= 0 && end > first, `${PAGE} lacks the first or the last section`);
  const steps = sections.slice(first, end).flatMap(({ blocks }) => blocks);

  const shownPorts = new Set(steps.flatMap(({ text }) => text.match(PORT) ?? []));
  const ports = new Map<string, number>();
  for (const port of shownPorts) ports.set(port, await freePort());
  return steps.map((step) => ({
    ...step,
    text: step.text.replaceAll(PORT, (port) => String(ports.get(port))),
  }));
}

/** Returns commands that wait for the servers that `commands` start, as a reader does. */
function waitForServers(commands: string): string {
  const instances = [...commands.matchAll(/--admin (\S+)/g)].flatMap(([, admin]) => {
    // A reader takes long enough for the instances to find each other in Redis.
    const hasNoRedis = `! grep -qs '^redis:' sluice.yaml`;
    const knowsAll = `curl -s ${admin}/metrics | grep -q '^sluice_live_processes.* 3$'`;
    return [`curl -sf ${admin}/readyz`, `${hasNoRedis} || ${knowsAll}`];
  });
  const stores = [...commands.matchAll(/redis-server --port (\d+)/g)].map(([, port]) => {
    return `redis-cli -p ${port} ping`;
  });
  const probes = [...instances, ...stores];
  return probes.map((probe) => `until ${probe} 2> /dev/null; do sleep 0.3; done`).join('\n');
}

/** Removes the indentation, which depends on `uniq`, and the seconds until a retry. */
function comparable(line: string): string {
  return line.trim().replace(/(?<=^Retry-After: )\d+$/, 'N');
}

it('the commands of the tutorial print what it shows', async () => {
  using shell = startShell();
  const steps = await readSteps();
  assert.ok(steps.some(({ info }) => info === 'console'));

  for (const { info, text } of steps) {
    if (info.startsWith('yaml')) {
      const folder = (await shell.run('pwd')).trim();
      appendFileSync(join(folder, 'sluice.yaml'), text);
    } else if (info === 'sh') {
      await shell.run(`${text}${waitForServers(text)}`);
    } else {
      const lines = text.split('\n').filter((line) => line !== '' && line !== '…');
      const commands = lines.filter((line) => line.startsWith('$ ')).map((line) => line.slice(2));
      const shown = lines.filter((line) => !line.startsWith('$ ')).map(comparable);

      const output = await shell.run(commands.join('\n'));
      const printed = output.split('\n').map(comparable);
      const missing = shown.filter((line) => !printed.includes(line));
      assert.deepEqual(missing, [], `${commands.join('\n')}\n${output}`);
    }
  }
});
