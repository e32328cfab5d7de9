/** The whole story of `npm run demo`, and its rare starts and ends. */
import assert from 'node:assert/strict';
import { chmodSync, globSync, readdirSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { stripVTControlCharacters } from 'node:util';
import type { Snapshot } from '../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import { eventually } from '../../../test/support/time/eventually.ts';
import type { Demo } from './demo-process.ts';
import {
  freePortFlags,
  isListening,
  NO_SERVERS,
  PATH,
  startDemo,
  sumsOf,
  untilAllStopped,
  untilPrinted,
} from './demo-process.ts';

const STAND_IN = fileURLToPath(new URL('./grafana-stand-in.ts', import.meta.url));

/** Returns the text of all chapters with this title. A busy machine repeats the crash. */
function chapters(demo: Demo, title: string): string {
  const starts =
    /^(?=(?:A shard of Redis crashes|A replica takes over|price-bot attacks|Try it yourself)$)/m;
  const all = demo.output().split(starts);
  return all.filter((chapter) => chapter.startsWith(title)).join('');
}

/** Returns a search path whose `redis-server` is this shell script. */
function pathWithRedis(script: string): string {
  const bin = temporaryFolder('bin');
  writeFileSync(join(bin, 'redis-server'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return `${bin}${delimiter}${PATH}`;
}

describe('npm run demo', () => {
  it('tells its story on the given ports until Ctrl-C, with Grafana if installed', async () => {
    const bin = temporaryFolder('bin');
    const grafanaServer = join(bin, 'grafana-server');
    writeFileSync(grafanaServer, `#!/bin/sh\nexec '${process.execPath}' '${STAND_IN}' "$@"\n`);
    chmodSync(grafanaServer, 0o755);
    const prometheus = await freePort();
    const grafana = await freePort();
    const flags = ['--prometheus', `${prometheus}`, '--grafana', `${grafana}`];
    const demo = startDemo([...flags, ...(await freePortFlags())], `${bin}${delimiter}${PATH}`);

    const [, killedPort = ''] = await untilPrinted(demo, /127\.0\.0\.1:(\d+), is killed\.$/m);
    assert.equal(await isListening(killedPort), false);
    // If the crash stopped the whole Cluster, the other shards would be `waiting`.
    const [, admin] = await untilPrinted(demo, /^instance 1 .* dashboard (\S+)$/m);
    await eventually('only one shard fails', async () => {
      const { store } = (await (await fetch(`${admin}/v1/snapshot`)).json()) as Snapshot;
      assert.deepEqual(store?.nodes.map(({ state }) => state).sort(), ['unreachable', 'up', 'up']);
      return true;
    });
    const [, newPort] = await untilPrinted(demo, /all instances count in \S+:(\d+)\.$/m);
    assert.notEqual(newPort, killedPort);
    const [, dashboard] = await untilPrinted(demo, /^Open (\S+), click /m);
    assert.equal(await isListening(killedPort), true);

    // The steady attack has no table of sums. A busy machine has lowered its rate.
    await untilPrinted(
      demo,
      /^Try it yourself$[\s\S]*\n\n +Shoppers: .* [1-9]\d* of \d+ throttled/m,
    );

    const attack = chapters(demo, 'price-bot attacks');
    const outage = chapters(demo, 'A shard of Redis crashes');
    const recovery = chapters(demo, 'A replica takes over');
    assert.equal(Math.max(...sumsOf(attack, 'search', 'redis')), 100, demo.output());
    assert.equal(Math.max(...sumsOf(recovery, 'search', 'redis')), 100, demo.output());
    assert.match(outage, /node timeout of 5 seconds/);
    assert.match(outage, /stock-bot on search, in another shard: .* = 100 of 100\./);
    assert.equal(
      Math.max(...sumsOf(attack + outage, 'cart', 'random-leaders')),
      100,
      demo.output(),
    );
    assert.equal(Math.max(...sumsOf(attack + outage, 'checkout', 'leader')), 100, demo.output());
    sumsOf(attack, 'products', 'mesh');
    sumsOf(attack, 'reviews', 'gossip');
    // Each instance rounds its third up or down.
    assert.ok(Math.max(...sumsOf(outage, 'search', 'redis')) <= 102, outage);
    for (const [line, served, sent] of demo.output().matchAll(/Shoppers: (\d+) of (\d+)/g)) {
      assert.equal(served, sent, line);
    }
    assert.doesNotMatch(demo.output(), /requests failed/);
    assert.match(demo.output(), /Logins of 203\.0\.113\.66: .*throttled[\s\S]*: 15 banned\./);
    assert.equal(demo.output(), stripVTControlCharacters(demo.output()));

    // The dashboard names the instances as the demo has announced.
    const announced = demo.output().match(/(?<=its peer address, )\S+(?=\.$)/gm) ?? [];
    await eventually('the dashboard names all instances', async () => {
      const response = await fetch(`${dashboard}/v1/snapshot?fleet=true`);
      const { limits } = (await response.json()) as Snapshot;
      const shares = limits.find(({ name }) => name === 'search')?.traffic?.byInstance;
      assert.deepEqual(shares?.map(({ name }) => name).sort(), announced.toSorted());
      return true;
    });

    // The names of the clients have survived the outage.
    const top = await fetch(`${dashboard}/v1/top?limit=search`);
    assert.match(await top.text(), /"label":"price-bot"/);

    const shown = (await (await fetch(`http://127.0.0.1:${grafana}/`)).json()) as {
      datasources: { type: string; url: string }[];
      dashboards: string[];
    };
    assert.deepEqual(
      shown.datasources.map(({ type, url }) => [type, url]),
      [['prometheus', `http://127.0.0.1:${prometheus}`]],
    );
    assert.equal(shown.dashboards.length, 4);

    // A terminal signals the whole process group.
    assert.ok(demo.child.pid !== undefined);
    process.kill(-demo.child.pid, 'SIGINT');
    assert.equal(await demo.ended, 0, demo.errors());
    assert.deepEqual([demo.errors(), readdirSync(demo.folder)], ['', []]);
    await untilAllStopped(demo);
  });

  it('holds the limit with random-leaders if no server is installed', async () => {
    const demo = startDemo(await freePortFlags(), NO_SERVERS);
    await untilPrinted(demo, /^Try it yourself$/m);
    assert.doesNotMatch(demo.output(), /Redis crashes/);
    assert.equal(Math.max(...sumsOf(demo.output(), 'search', 'random-leaders')), 100);

    demo.child.kill('SIGTERM');
    assert.equal(await demo.ended, 0, demo.errors());
  });

  it('runs without Redis if it is too old or forms no Cluster, and says so', async () => {
    const withoutCluster = `exec '${requireServer('redis-server')}' "$@" --cluster-enabled no`;
    for (const [script, reason] of [
      ['echo Redis server v=6.0.16 sha=00000000:0', /^Redis +too old \(6\.0\.16\): search /m],
      [withoutCluster, /^Redis +no Cluster has formed: search [\s\S]*cluster support disabled/m],
    ] as const) {
      const demo = startDemo(await freePortFlags(), pathWithRedis(script));
      await untilPrinted(demo, /^A normal day$/m);
      assert.match(demo.output(), reason);
      assert.deepEqual(globSync('sluice-redis-*', { cwd: demo.folder }), []);

      demo.child.kill('SIGTERM');
      assert.equal(await demo.ended, 0, demo.errors());
    }
  });

  it('leaves nothing behind after Ctrl-C while the Cluster forms', async () => {
    const demo = startDemo(await freePortFlags());
    const nodeFiles = () => globSync('*/nodes.conf', { cwd: demo.folder });
    await eventually('all nodes run', () => nodeFiles().length === 6);

    const group = demo.child.pid;
    assert.ok(group !== undefined);
    process.kill(-group, 'SIGINT');
    assert.equal(await demo.ended, 0, demo.errors());
    assert.deepEqual([demo.errors(), readdirSync(demo.folder)], ['', []]);
    assert.doesNotMatch(demo.output(), /no Cluster/);
  });

  it('ends all servers when npm is killed', async () => {
    const flags = ['--prometheus', `${await freePort()}`, ...(await freePortFlags())];
    const demo = startDemo(flags, PATH, ['npm', 'run', 'demo', '--']);
    await untilPrinted(demo, /^A normal day$/m);

    demo.child.kill('SIGKILL');
    await untilAllStopped(demo);
  });
});
