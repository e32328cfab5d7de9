/**
 * Types the commands of "Manage customers" into a shell, on free ports, and compares their output.
 * Also checks what the page says about other files than its own.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { configOf, MANAGE_CUSTOMERS, redisAt } from '../../support/docs/guide.ts';
import type { Block } from '../../support/docs/markdown.ts';
import { ROOT, readPage, readRecipe } from '../../support/docs/markdown.ts';
import { startShell } from '../../support/docs/shell.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const PAGE = MANAGE_CUSTOMERS;
const PORT = /\b(?:3000|6380|808[0-2]|908[6-8])\b/g;

type Shell = ReturnType<typeof startShell>;

/** Returns the blocks of the page, with free ports and a timeout that suits a busy machine. */
async function readSteps(): Promise<readonly Block[]> {
  const { blocks, text } = readPage(PAGE);
  const ports = new Map<string, number>();
  for (const port of new Set(text.match(PORT))) ports.set(port, await freePort());

  return blocks.map((block) => ({
    ...block,
    text: block.text
      .replaceAll(PORT, (port) => String(ports.get(port)))
      .replace('timeout: 500ms', `timeout: ${PATIENCE}`),
  }));
}

/** Waits until the instances are ready and have the same customers, as they do for a reader. */
async function waitForInstances(adminPorts: readonly number[]): Promise<void> {
  await eventually('all instances have the same customers', async () => {
    const lists = new Set<string>();
    for (const port of adminPorts) {
      assert.equal((await request({ port, path: '/readyz' })).status, 200);
      const list = (await request({ port, path: '/v1/customers' })).text();
      lists.add(list.replaceAll(/,"(lastUsedAt|unusedSince)":"[^"]+"/g, ''));
    }
    return lists.size === 1;
  });
}

/** Removes times, and the indentation, which depends on `uniq`. */
function comparable(output: string): string {
  return output
    .replaceAll(/\b(at|until|used:) \d{4}-\S+Z\b/g, '$1 TIME')
    .replaceAll(/\bfull in \w+/g, 'full in TIME')
    .replaceAll(/^ +/gm, '')
    .trim();
}

/** Asserts that a command prints what the page shows, where one `…` may stand for omitted lines. */
async function assertPrints(shell: Shell, command: string, shown: string): Promise<void> {
  const output = comparable(await shell.run(command));
  const [start = '', end] = comparable(shown).split('…');
  const isShown =
    end === undefined ? output === start : output.startsWith(start) && output.endsWith(end);
  assert.ok(isShown, `${command}\n${shown}\nThe output was:\n${output}`);
}

it('the commands of the page print what it shows', async () => {
  using shell = startShell();
  const folder = (await shell.run('export SLUICE_WARM_UP=off; pwd')).trim();
  const steps = await readSteps();
  const flags = steps.flatMap(({ text }) => [...text.matchAll(/--admin \S+:(\d+)/g)]);
  const adminPorts = flags.map(([, port]) => Number(port));
  assert.equal(adminPorts.length, 3);
  assert.ok(steps.some(({ info }) => info === 'console'));

  for (const { info, text } of steps) {
    if (info === 'yaml') {
      writeFileSync(join(folder, 'sluice.yaml'), text);
    } else if (info === 'csv') {
      writeFileSync(join(folder, 'customers.csv'), text);
    } else if (text.startsWith('alias ')) {
      await shell.run(`shopt -s expand_aliases; cd '${ROOT}'\n${text}cd -`);
      // The alias runs the sources. The other commands use the bundle, which starts faster.
      assert.match(await shell.run('sluice --version\nunalias sluice'), /\d+\.\d+\.\d+/);
    } else if (info === 'sh') {
      await shell.run(text);
    } else {
      for (const step of text.split(/^\$ /m).slice(1)) {
        const [typed = '', ...shown] = step.split('\n');
        // The page relies on the default address, which the test cannot use. A reader also sees
        // warnings, so the page must show them.
        const admin = `--admin 127.0.0.1:${adminPorts[0]}`;
        const command = typed.replace(/\bsluice .*/, `$& ${admin} 2>&1`);
        const check = (): Promise<void> => assertPrints(shell, command, shown.join('\n'));

        await waitForInstances(adminPorts);
        // A denial takes a few seconds to appear in the history.
        if (step.includes('denied by')) await eventually(typed, () => check().then(() => true));
        else await check();
      }
    }
  }
});

describe("the page's file", () => {
  /** Starts one instance, in front of an API that responds with the headers of the request. */
  async function startApi(replacements: Readonly<Record<string, string>> = {}) {
    await using stack = new AsyncDisposableStack();
    const redis = stack.use(await startRedis());
    const api = stack.use(
      await startUpstream(({ headers }, response) => void response.end(JSON.stringify(headers))),
    );
    const config = configOf(readRecipe('Start three instances', PAGE), {
      ...redisAt(redis.url),
      'http://127.0.0.1:3000': api.url,
      ...replacements,
    });
    const app = stack.use(await startInProcess(config));

    const change = async (method: string, key: string, body = ''): Promise<void> => {
      const headers = { 'Content-Type': 'application/json' };
      const path = `/v1/customers/${key}`;
      const reply = await request({ port: app.adminPort, method, path, headers, body });
      assert.equal(reply.status, 200, reply.text());
    };
    const owned = stack.move();
    return {
      add: (key: string) => change('PUT', key, '{"team":"acme"}'),
      remove: (key: string) => change('DELETE', key),
      rotate: (from: string, key: string) =>
        change('POST', `${from}/rotate`, JSON.stringify({ key, grace: '0s' })),
      call: (headers: Record<string, string>) => request({ port: app.port, headers }),
      [Symbol.asyncDispose]: () => owned.disposeAsync(),
    };
  }

  it('keeps a revoked key in Authorization from the API', async () => {
    await using api = await startApi();
    await api.add('abc');

    const reply = await api.call({ 'X-Api-Key': 'abc', Authorization: 'Bearer revoked' });
    assert.equal(reply.status, 200);
    assert.doesNotMatch(reply.text(), /revoked/);
  });

  it('keeps the count of a rotated key if the limit counts by team', async () => {
    await using api = await startApi({
      'key: header:x-api-key': 'key: customer:team',
      'rate: 60/1h': 'rate: 1/1h',
    });
    await api.add('abc');
    assert.equal((await api.call({ 'X-Api-Key': 'abc' })).status, 200);

    await api.rotate('abc', 'def');
    assert.equal((await api.call({ 'X-Api-Key': 'def' })).status, 429);
  });

  it('accepts the key of a removed customer if it lacks requireCustomer', async () => {
    await using api = await startApi({ 'requireCustomer: true': '' });
    await api.add('abc');
    await api.remove('abc');

    assert.equal((await api.call({ 'X-Api-Key': 'abc' })).status, 200);
  });
});
