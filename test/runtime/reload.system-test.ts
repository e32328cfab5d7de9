/**
 * Configuration changes while an instance runs: by an editor, by Kubernetes, by signal, by request.
 */

import assert from 'node:assert/strict';
import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Agent } from 'undici';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import { ask } from '../support/instances/redis-fleet.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import type { Upstream } from '../support/stand-ins/upstream.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

type Gateway = Pick<RunningApp, 'adminUrl' | 'port' | 'adminPort'>;

interface Report {
  readonly status: number;
  readonly errors?: readonly string[];
}

const KEY = { 'x-api-key': 'k' };
const status = async (gateway: Gateway, headers: Record<string, string> = KEY): Promise<number> =>
  (await request({ port: gateway.port, headers })).status;
const reloads = (gateway: Gateway, result: string): Promise<number> =>
  metric(gateway.adminUrl, new RegExp(`^sluice_config_reloads_total\\{result="${result}"\\}`));

async function reload(gateway: Gateway): Promise<Report> {
  const reply = await request({ method: 'POST', port: gateway.adminPort, path: '/v1/reload' });
  return { ...(reply.json() as Report), status: reply.status };
}

/** Replaces a file by a rename, so that the file watcher never finds it empty. */
function replaceFile(file: string, text: string): void {
  writeFileSync(`${file}.new`, text);
  renameSync(`${file}.new`, file);
}

/**
 * Writes the configuration, and waits until a request or the file watcher has reloaded it,
 * whichever comes first.
 */
async function change(
  gateway: Gateway & { readonly configFile: string | undefined },
  config: object,
): Promise<void> {
  assert.ok(gateway.configFile);
  replaceFile(gateway.configFile, JSON.stringify(config));
  const { status, errors = [] } = await reload(gateway);
  assert.equal(status, 200, errors.join('\n'));
}

describe('a changed configuration', () => {
  let upstream: Upstream;
  before(async () => {
    upstream = await startUpstream();
  });
  after(async () => {
    await upstream.close();
  });

  function config(limit: object, more: object = {}): object {
    return {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      log: { access: 'off' },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['l'] }],
      limits: {
        l: { key: 'header:x-api-key', sharing: 'local', ...limit },
      },
      ...more,
    };
  }
  const text = (rate: string): string => JSON.stringify(config({ rate }));
  const policy = async (gateway: Gateway): Promise<string | undefined> =>
    (await request({ port: gateway.port, headers: KEY })).header('ratelimit-policy');

  it('is applied when the file is edited in place or replaced', async () => {
    await using gateway = await startAsChildProcess({ config: text('10/1h') });
    assert.ok(gateway.configFile);
    assert.equal(await policy(gateway), '"l";q=10;w=3600');
    // The file is not truncated first, because the file watcher could reload it while it is empty.
    writeFileSync(gateway.configFile, text('20/1h'), { flag: 'r+' });
    await eventually('20', async () => (await policy(gateway)) === '"l";q=20;w=3600');
    replaceFile(gateway.configFile, text('30/1h'));
    await eventually('30', async () => (await policy(gateway)) === '"l";q=30;w=3600');
    assert.equal(await reloads(gateway, 'success'), 2);
    assert.equal(await reloads(gateway, 'failure'), 0);
    // A log message waits up to a quarter of a second for its batch.
    await eventually('it is logged', () =>
      /"changes":\["limit l: rate 10\/1h → 20\/1h"\]/.test(gateway.stdout()),
    );
    gateway.signal('SIGHUP');
    await eventually('SIGHUP finds nothing new', () =>
      gateway.stdout().includes('reload: nothing has changed'),
    );
  });

  it('is applied when Kubernetes replaces the mounted volume', async () => {
    const volume = temporaryFolder('volume');
    const publish = (version: string, rate: string): void => {
      mkdirSync(join(volume, version));
      writeFileSync(join(volume, version, 'sluice.yaml'), text(rate));
      symlinkSync(version, join(volume, '..data_tmp'));
      renameSync(join(volume, '..data_tmp'), join(volume, '..data'));
    };
    publish('..2025_1', '10/1h');
    symlinkSync('..data/sluice.yaml', join(volume, 'sluice.yaml'));
    await using gateway = await startAsChildProcess({
      args: ['--config', join(volume, 'sluice.yaml')],
    });
    assert.equal(await policy(gateway), '"l";q=10;w=3600');
    publish('..2025_2', '20/1h');
    rmSync(join(volume, '..2025_1'), { recursive: true });
    await eventually('20', async () => (await policy(gateway)) === '"l";q=20;w=3600');
  });

  it('is rejected if invalid: logged with its position, counted; the old limits stay', async () => {
    await using gateway = await startAsChildProcess({ config: config({ rate: '2/1h' }) });
    assert.ok(gateway.configFile);
    assert.equal(await status(gateway), 200);
    replaceFile(gateway.configFile, 'listen: 127.0.0.1:0\nlimits:\n  l: { key: ip, rate: lots }\n');
    await eventually('it is rejected', async () => (await reloads(gateway, 'failure')) === 1);
    await eventually('it is logged', () => gateway.stdout().includes('reload failed'));
    assert.match(
      gateway.stdout(),
      /"level":"error".*sluice\.yaml:3:\d+: .*lots.*reload failed, keeping the previous configuration/,
    );
    assert.deepEqual([await status(gateway), await status(gateway)], [200, 429]);
    const ready = await request({ port: gateway.adminPort, path: '/readyz' });
    assert.equal(ready.status, 200);
    const { status: reloadStatus, errors } = await reload(gateway);
    assert.equal(reloadStatus, 422);
    assert.match(errors?.join('\n') ?? '', /sluice\.yaml:3:/);

    rmSync(gateway.configFile);
    assert.match((await reload(gateway)).errors?.join('\n') ?? '', /the file does not exist/);
    writeFileSync(gateway.configFile, text('3/1h'));
    await eventually(
      'a valid one is applied',
      async () => (await policy(gateway)) === '"l";q=3;w=3600',
    );
    assert.equal(gateway.stderrWithoutGreeting(), '');
  });

  it('has its warnings logged, at start and after a change', async () => {
    const routes = ['/login', '/login/'].map((path) => ({
      match: { path },
      upstream: 'app',
      limits: ['l'],
    }));
    await using gateway = await startAsChildProcess({
      config: config({ rate: '5/1h' }, { routes }),
    });
    const warnings = (): number => gateway.stdout().split('"configuration warning"').length - 1;
    await eventually('a warning at start', () => warnings() > 0);
    assert.match(
      gateway.stdout(),
      /sluice\.yaml:\d+:\d+: the paths of route 1 and route 2 differ only in case/,
    );
    const before = warnings();
    await change(gateway, config({ rate: '6/1h' }, { routes }));
    await eventually('a warning after the change', () => warnings() > before);
  });

  it('is rejected if it needs a Redis connection that was not configured at start', async () => {
    await using gateway = await startInProcess(config({ rate: '2/1h' }));
    assert.ok(gateway.configFile);
    const redis = { url: 'redis://127.0.0.1:1' };
    writeFileSync(
      gateway.configFile,
      JSON.stringify(config({ rate: '2/1h', sharing: 'redis' }, { redis })),
    );
    const { status: reloadStatus, errors } = await reload(gateway);
    assert.equal(reloadStatus, 422);
    assert.match(errors?.[0] ?? '', /limit l is shared through Redis, which requires a restart/);
    assert.equal(await status(gateway), 200);
  });

  it('reports which changes need a restart, and applies the others', async () => {
    await using gateway = await startInProcess(config({ rate: '10/1h' }));
    await change(
      gateway,
      config({ rate: '20/1h' }, { listen: '127.0.0.1:1', memory: { maxKeys: 5_000 } }),
    );
    const line = await eventually('it is logged', () =>
      gateway
        .stdout()
        .split('\n')
        .find((text) => text.includes('"reloaded"')),
    );
    const { changes } = JSON.parse(line) as { changes: string[] };
    const waiting = changes.filter((text) => text.endsWith('(takes effect after a restart)'));
    assert.equal(waiting.length, 2, changes.join('\n'));
    assert.match(waiting.join('\n'), /listen 127\.0\.0\.1:0 → 127\.0\.0\.1:1/);
    assert.match(waiting.join('\n'), /maxKeys/);
    assert.deepEqual(
      changes.filter((text) => !waiting.includes(text)),
      ['limit l: rate 10/1h → 20/1h'],
    );
    assert.equal(await policy(gateway), '"l";q=20;w=3600');
  });

  it('of a header style applies at once', async () => {
    await using gateway = await startInProcess(config({ rate: '10/1h' }));
    await change(gateway, config({ rate: '10/1h' }, { headers: 'legacy' }));
    const reply = await request({ port: gateway.port, headers: KEY });
    assert.deepEqual(
      [reply.header('ratelimit'), reply.header('x-ratelimit-limit')],
      [undefined, '10'],
    );
  });

  it('keeps the counters, unless the window changes', async () => {
    await using redis = await startRedis();
    const sharings = ['local', 'redis'];
    const at = (limit: object, more: object = {}): object =>
      config(
        {},
        {
          redis: { url: redis.url, timeout: PATIENCE },
          routes: sharings.map((name) => ({
            match: { path: `/${name}` },
            upstream: 'app',
            limits: [name],
          })),
          limits: Object.fromEntries(
            sharings.map((sharing) => [sharing, { key: 'header:x-api-key', sharing, ...limit }]),
          ),
          ...more,
        },
      );
    await using gateway = await startInProcess(at({ rate: '2/1h' }));
    const expect = async (statuses: readonly number[], when: string): Promise<void> => {
      for (const sharing of sharings) {
        const seen: number[] = [];
        for (const _ of statuses) {
          seen.push(
            (await request({ port: gateway.port, path: `/${sharing}`, headers: KEY })).status,
          );
        }
        assert.deepEqual(seen, statuses, `${sharing}, ${when}`);
      }
    };
    await expect([200, 200, 429], 'at first');
    await change(gateway, at({ rate: '2/1h' }, { shutdownDelay: '1s', shutdownTimeout: '9s' }));
    await expect([429], 'another setting changed');
    await change(gateway, at({ rate: '4/1h' }));
    await expect([200, 200, 429], 'rate raised');
    await change(gateway, at({ rate: '3/1h' }));
    await expect([429], 'rate lowered below what is used');
    await change(gateway, at({ rate: '1/1d' }));
    await expect([200, 429], 'another window');
    await change(gateway, at({ rate: '1/1d', overrides: [{ key: 'k', unlimited: true }] }));
    await expect([200, 200], 'key unlimited');
    await change(gateway, at({ rate: '1/1d', mode: 'shadow' }));
    await expect([200], 'shadow mode');
    await change(gateway, at({ rate: '1/1d' }));
    await expect([429], 'enforced again');
  });

  it('moves routes and upstreams under load, and no request fails', async () => {
    const names = ['a', 'b'];
    const upstreams = await Promise.all(
      names.map((name) =>
        startUpstream(async (message, response) => {
          for await (const _ of message);
          response.end(name);
        }),
      ),
    );
    const servers = upstreams.map(({ url }) => url);
    const at = (i: number): object =>
      config(
        { rate: `${100_000 + i}/1m` },
        {
          upstreams: { [`app-${i % 3}`]: { servers: [servers[i % 2]] } },
          routes: [
            { match: { path: '/*' }, name: `r${i % 2}`, upstream: `app-${i % 3}`, limits: ['l'] },
          ],
        },
      );
    await using gateway = await startInProcess(at(0));
    const agent = new Agent({ connections: 4, pipelining: 1 });
    const seen = new Map<string, number>();
    let over = false;
    const load = Array.from({ length: 4 }, async () => {
      while (!over) {
        await sleep(2);
        const response = await ask(agent, gateway.url, 'k');
        const what = `${response.status} ${response.body}`;
        seen.set(what, (seen.get(what) ?? 0) + 1);
      }
    });
    for (let i = 1; i <= 4; i++) {
      const before = upstreams[i % 2]?.requests ?? 0;
      await change(gateway, at(i));
      await eventually(
        'the new upstream gets requests',
        () => (upstreams[i % 2]?.requests ?? 0) > before + 5,
      );
    }
    over = true;
    await Promise.all(load);
    assert.deepEqual([...seen.keys()].sort(), ['200 a', '200 b']);
    await eventually(
      'connections to servers that left are closed',
      () => upstreams[1]?.connections === 0,
    );
    assert.equal(await metric(gateway.adminUrl, /^sluice_requests_total\{.*outcome="error"/), 0);
    const sent = [...seen.values()].reduce((sum, n) => sum + n, 0);
    assert.equal(await metric(gateway.adminUrl, /^sluice_requests_total\{/), sent);
    await agent.close();
    await Promise.all(upstreams.map((each) => each.close()));
  });
});
