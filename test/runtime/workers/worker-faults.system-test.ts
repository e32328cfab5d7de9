/** Workers that crash, hang or cannot start, and what this means for a reload. */
import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { request } from '../../support/clients/http.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { ChildProcessOptions, Gateway } from '../../support/instances/gateway-process.ts';
import {
  ANY_PORTS,
  FROM_SOURCES,
  startAsChildProcess,
} from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import {
  askEachWorker,
  bothWorkersRun,
  copyDatabase,
  exitsOf,
  pause,
  readiness,
  reload,
  write,
} from './controls.ts';
import { workersOf } from './worker-pids.ts';

const WITH_PLANTED_BUGS = {
  program: FROM_SOURCES,
  env: { NODE_OPTIONS: `--import=${import.meta.resolve('./faulty-reloads.ts')}` },
};
const WITH_FROZEN_REPLACEMENT = {
  env: { NODE_OPTIONS: `--import=${import.meta.resolve('./frozen-replacement.ts')}` },
};
const START_TIMEOUT_MS = 60_000;

/** A configuration whose responses name `version`. The port stays the same if all workers end. */
function site(port: number, version: string, more: object = {}): object {
  return {
    ...ANY_PORTS,
    listen: `127.0.0.1:${port}`,
    workers: 2,
    log: { access: 'off' },
    routes: [{ respond: { body: version } }],
    ...more,
  };
}

async function versionAt({ port }: Gateway): Promise<string> {
  return (await request({ port })).text();
}

function versionsOfWorkers(gateway: Gateway): Promise<string[]> {
  return askEachWorker(gateway, () => versionAt(gateway));
}

/** Kills a worker, and returns its replacement as soon as that process exists. */
async function replaceOneWorker(gateway: Gateway): Promise<number> {
  const [victim, other] = workersOf(gateway);
  assert.ok(victim);
  process.kill(victim, 'SIGKILL');

  return eventually('there is a new worker', () =>
    workersOf(gateway).find((pid) => pid !== victim && pid !== other),
  );
}

describe('a reload fails and changes nothing', () => {
  const BUGS = {
    'first-worker-exits': /a worker exited with code 70 while it applied the configuration/,
    'all-workers-abort': /a worker was ended by SIGABRT while it applied the configuration/,
    'supervisor-fails': /a planted bug/,
  };

  it('if the configuration triggers a bug in a worker or in the supervisor', async () => {
    const port = await freePort();
    await using gateway = await startAsChildProcess({
      config: site(port, 'old'),
      ...WITH_PLANTED_BUGS,
    });

    for (const [bug, expected] of Object.entries(BUGS)) {
      const limits = { [bug]: { key: 'ip', rate: '100/1h' } };
      const routes = [{ respond: { body: 'new' }, limits: [bug] }];
      const { length } = gateway.stdout();
      const newLines = (): string => gateway.stdout().slice(length);

      write(gateway, site(port, 'new', { limits, routes }));
      await eventually(`${bug} fails the reload`, () => newLines().includes('reload failed'));

      assert.match(newLines(), expected);
      assert.doesNotMatch(gateway.stdout(), /"reloaded"/);
      assert.deepEqual(await versionsOfWorkers(gateway), ['old', 'old'], bug);
    }
  });

  it('if a replacement cannot start with the configuration', async () => {
    const port = await freePort();
    await using gateway = await startAsChildProcess({ config: site(port, 'old') });
    const database = copyDatabase(gateway);
    const [victim = 0] = workersOf(gateway);

    process.kill(victim, 'SIGSTOP');
    write(gateway, site(port, 'new', { geoip: database }));
    await eventually('one worker has it', async () => (await versionAt(gateway)) === 'new');
    rmSync(database);
    process.kill(victim, 'SIGKILL');

    await eventually('the reload has failed', () => gateway.stdout().includes('reload failed'));
    assert.match(gateway.stdout(), /a new worker cannot start with the configuration: .*mmdb/);
    assert.deepEqual(await versionsOfWorkers(gateway), ['old', 'old']);
  });
});

describe('a reload succeeds', () => {
  it('while a worker cannot start with the previous configuration', async () => {
    const port = await freePort();
    await using gateway = await startAsChildProcess({ config: site(port, 'old') });
    const database = copyDatabase(gateway);
    write(gateway, site(port, 'with a database', { geoip: database }));
    assert.notEqual((await reload(gateway)).result, 'failure');

    rmSync(database);
    await replaceOneWorker(gateway);
    await eventually('a replacement has failed', () => exitsOf(gateway).length > 1);
    assert.equal(await versionAt(gateway), 'with a database');

    write(gateway, site(port, 'repaired'));
    assert.notEqual((await reload(gateway)).result, 'failure');
    assert.deepEqual(await versionsOfWorkers(gateway), ['repaired', 'repaired']);
  });

  it('with a busy port in tls.redirect, which waits for a restart', async (t) => {
    const files = await createCertificates();
    t.after(() => files.remove());
    await using busy = await startUpstream();
    const port = await freePort();
    const certificates = [await files.issue('server', 'IP:127.0.0.1')];
    await using gateway = await startAsChildProcess({
      config: site(port, 'old', { tls: { certificates } }),
    });

    const redirect = new URL(busy.url).host;
    for (const version of ['first', 'second']) {
      write(gateway, site(port, version, { tls: { certificates, redirect } }));
      assert.notEqual((await reload(gateway)).result, 'failure');
    }
    const report = await reload(gateway);
    assert.ok(report.result === 'unchanged');
    assert.deepEqual(report.pendingRestart, [`tls.redirect none → ${redirect}`]);

    // A replacement does not try the busy port either.
    await replaceOneWorker(gateway);
    await bothWorkersRun(gateway);
    assert.equal(exitsOf(gateway).length, 1);

    write(gateway, site(port, 'without TLS'));
    assert.notEqual((await reload(gateway)).result, 'failure');
    assert.deepEqual(await versionsOfWorkers(gateway), ['without TLS', 'without TLS']);
  });
});

describe('the watch over workers', { concurrency: true }, () => {
  let lastStart: Promise<unknown> = Promise.resolve();

  /** The waits of these tests overlap, but 15 processes that load together can miss a deadline. */
  function startInTurn(options: ChildProcessOptions): Promise<Gateway> {
    const started = lastStart.then(() => startAsChildProcess(options));
    lastStart = started.catch(() => {});
    return started;
  }

  it('a frozen worker is replaced, returns its permits, and does not fail a reload', async () => {
    let isHolding = false;
    await using upstream = await startUpstream(({ url }, response) => {
      if (url === '/hold') isHolding = true;
      else response.end('from the upstream');
    });
    const port = await freePort();
    const withPermit = {
      upstreams: { app: { servers: [upstream.url], timeout: '5m' } },
      limits: { one: { key: 'global', algorithm: 'concurrency', max: 1, leaseTime: '10m' } },
    };
    const routesOf = (version: string): object[] => [
      { match: { path: '/' }, respond: { body: version } },
      { upstream: 'app', limits: ['one'] },
    ];
    const config = (version: string) =>
      site(port, version, { ...withPermit, routes: routesOf(version) });
    await using gateway = await startInTurn({ config: config('old') });
    const [frozen = 0, other = 0] = workersOf(gateway);

    {
      using _paused = pause([other]);
      // The end of the worker breaks this request.
      request({ port, path: '/hold' }).catch(() => {});
      await eventually('the request holds the permit', () => isHolding);
    }
    process.kill(frozen, 'SIGSTOP');
    assert.equal((await request({ port, path: '/next' })).status, 429);

    write(gateway, config('new'));
    assert.notEqual((await reload(gateway)).result, 'failure');
    assert.deepEqual(
      exitsOf(gateway).map(({ pid, reason }) => ({ pid, reason })),
      [{ pid: frozen, reason: 'a worker did not respond for 30 seconds' }],
    );
    assert.equal((await request({ port, path: '/next' })).status, 200);
    assert.deepEqual(await versionsOfWorkers(gateway), ['new', 'new']);
  });

  it('an instance is not ready after it has given up all of its workers', async () => {
    const port = await freePort();
    await using gateway = await startInTurn({ config: site(port, 'old') });
    // Without the file, no replacement makes the instance ready before the test has looked.
    const database = copyDatabase(gateway);
    write(gateway, site(port, 'new', { geoip: database }));
    assert.notEqual((await reload(gateway)).result, 'failure');
    rmSync(database);

    for (const pid of workersOf(gateway)) process.kill(pid, 'SIGSTOP');
    assert.equal(await readiness(gateway), 200);
    await eventually('the instance is not ready', async () => (await readiness(gateway)) === 503);

    copyDatabase(gateway);
    await eventually('the instance is ready', async () => (await readiness(gateway)) === 200);
  });

  it('a worker that hangs before it has loaded is replaced after 60 seconds', async () => {
    const config = site(await freePort(), 'old');
    await using gateway = await startInTurn({ config, ...WITH_FROZEN_REPLACEMENT });
    const frozen = await replaceOneWorker(gateway);

    const exit = await eventually(
      'the worker is given up',
      () => exitsOf(gateway).find(({ pid }) => pid === frozen),
      { within: START_TIMEOUT_MS + PATIENCE_MS },
    );
    assert.equal(exit['reason'], 'a worker did not start within 60 seconds');
    await bothWorkersRun(gateway);
  });

  for (const paused of ['the supervisor', 'all processes'] as const) {
    it(`a long pause of ${paused} kills neither a serving nor a starting worker`, async () => {
      const config = site(await freePort(), 'old');
      await using gateway = await startInTurn({ config, ...WITH_FROZEN_REPLACEMENT });
      const starting = await replaceOneWorker(gateway);
      const workers = workersOf(gateway);
      await eventually('the new worker has stopped itself', () =>
        readFileSync(`/proc/${starting}/status`, 'utf8').includes('T (stopped)'),
      );

      {
        using _paused = pause([gateway.pid, ...(paused === 'all processes' ? workers : [])]);
        if (paused === 'the supervisor') process.kill(starting, 'SIGCONT');
        await sleep(START_TIMEOUT_MS + 2_000);
      }
      assert.deepEqual(await versionsOfWorkers(gateway), ['old', 'old']);
      assert.deepEqual(workersOf(gateway), workers);
    });
  }
});
