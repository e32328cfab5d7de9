/**
 * Produces the traffic for the picture in the guide that compares the sharing strategies, and
 * prints the results. It takes the configuration and the queries from that guide.
 */
import assert from 'node:assert/strict';
import { randomInt, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { stdout } from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { request } from 'undici';
import { configOf } from '../../test/support/docs/guide.ts';
import { readPage, readRecipe } from '../../test/support/docs/markdown.ts';
import type { Gateway } from '../../test/support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../test/support/instances/gateway-process.ts';
import { freePort } from '../../test/support/machine/free-port.ts';
import { startEtcd } from '../../test/support/servers/etcd.ts';
import type { Prometheus } from '../../test/support/servers/prometheus.ts';
import { startPrometheus } from '../../test/support/servers/prometheus.ts';
import { startRedis } from '../../test/support/servers/redis.ts';
import { startUpstream } from '../../test/support/stand-ins/upstream.ts';
import { eventually } from '../../test/support/time/eventually.ts';
import { INSTANCE_COUNT } from './shop.ts';
import { SCRAPE_EVERY_MS } from './stack.ts';

const GUIDE = 'docs/guides/compare-sharing-strategies.md';
const STRATEGIES = ['redis', 'leader', 'random-leaders', 'mesh', 'gossip', 'local'];
/** The requests that each copy in the guide allows per minute. */
const QUOTA = 100;
const RUN_SECONDS = 180;

/** Each visitor stays far below the quota, so all denials belong to the flooding client. */
const VISITORS = { count: 250, perSecond: 50 };
/** A flood stays below the enforced limit, so the copies see all of its requests. */
const FLOOD = { address: '203.0.113.7', requests: 500, perSecond: 200 };
/** The client has its whole quota again before each flood. */
const FLOODS_AT_SECONDS = [20, 90, 160];

async function main(): Promise<void> {
  await using servers = new AsyncDisposableStack();
  const instances = await startInstances(servers);
  const targets = instances.map(({ adminPort }) => `127.0.0.1:${adminPort}`);
  const prometheus = servers.use(await startPrometheus({ targets, everyMs: SCRAPE_EVERY_MS }));
  await eventually('the instances find each other', async () => {
    const ready = await prometheus.query(`sluice_peers{state="alive"} == ${INSTANCE_COUNT - 1}`);
    return ready.length === INSTANCE_COUNT;
  });

  stdout.write(`Sending requests for ${RUN_SECONDS} seconds.\n\n`);
  const anyVisitor = (): string => `198.51.100.${randomInt(VISITORS.count)}`;
  await Promise.all([
    sendEvenly(instances, anyVisitor, RUN_SECONDS * VISITORS.perSecond, VISITORS.perSecond),
    ...FLOODS_AT_SECONDS.map(async (second) => {
      await sleep(second * 1_000);
      await sendEvenly(instances, () => FLOOD.address, FLOOD.requests, FLOOD.perSecond);
    }),
  ]);

  await printTable(prometheus);
  const [fallbacks] = await prometheus.query('sum(sluice_fallback_decisions_total)');
  stdout.write(`\nDecided without the shared count (should be 0): ${fallbacks?.value}\n`);
  stdout.write(`Try the queries at ${prometheus.url} before you stop everything with Ctrl-C.\n`);
  await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
}

async function startInstances(servers: AsyncDisposableStack): Promise<Gateway[]> {
  const redis = servers.use(await startRedis());
  const etcd = servers.use(await startEtcd());
  const upstream = servers.use(await startUpstream((_, response) => void response.end()));
  const env = { SLUICE_PEER_SECRET: randomUUID(), SLUICE_WARM_UP: 'on' };

  const instances: Gateway[] = [];
  while (instances.length < INSTANCE_COUNT) {
    const settings = configOf(readRecipe('Add the copies', GUIDE), {
      // With the default timeouts, a busy laptop would look like an outage.
      'redis://10.0.0.20:6379': `${redis.url}, timeout: 5s`,
      'http://10.0.0.21:2379': etcd.endpoint,
      'http://127.0.0.1:3000': upstream.url,
      '0.0.0.0:7946': `127.0.0.1:${await freePort()}\n  timeout: 5s`,
    });
    assert.doesNotMatch(JSON.stringify(settings), /\b1?0\.0\.0\./, 'the guide has new addresses');
    const config = { ...settings, trustedProxies: ['127.0.0.1'] };
    instances.push(servers.use(await startAsChildProcess({ config, env })));
  }
  return instances;
}

/** Sends each request to a random instance, without waiting for earlier responses. */
async function sendEvenly(
  instances: readonly Gateway[],
  nextAddress: () => string,
  count: number,
  perSecond: number,
): Promise<void> {
  const send = async (): Promise<void> => {
    const instance = instances[randomInt(instances.length)];
    assert.ok(instance !== undefined);
    const response = await request(instance.url, { headers: { 'x-forwarded-for': nextAddress() } });
    await response.body.dump();
    assert.equal(response.statusCode, 200);
  };

  const start = performance.now();
  const responses: Promise<void>[] = [];
  while (responses.length < count) {
    await sleep(Math.max(0, start + (responses.length / perSecond) * 1_000 - performance.now()));
    responses.push(send());
  }
  await Promise.all(responses);
}

async function printTable(prometheus: Prometheus): Promise<void> {
  const [missed, p99, peerMessages, redisMessages] = readPage(GUIDE)
    .blocks.filter(({ info }) => info === 'promql')
    .map(({ text }) => text.replaceAll('[5m]', `[${RUN_SECONDS}s]`));
  assert.ok(missed && p99 && peerMessages && redisMessages);
  const denied = 'sum by (sharing) (sluice_decisions_total{result="shadow_denied"})';
  const excess = `(${FLOOD.requests} - ${denied} / ${FLOODS_AT_SECONDS.length}) / ${QUOTA} - 1`;
  const ofRedis = `label_replace(${redisMessages}, "sharing", "redis", "", "")`;
  // `local` sends no messages, and therefore has no series for them.
  const messages = `${ofRedis} or ${peerMessages} or 0 * ${denied}`;

  const percent = (fraction: number): string => `${Math.round(fraction * 1_000) / 10}%`;
  const time = (seconds: number): string => `${Number((seconds * 1_000).toPrecision(2))} ms`;
  const columns = [
    { title: 'Missed denials', query: missed, format: percent },
    { title: 'Excess of the flooding client', query: excess, format: percent },
    { title: 'Decision time, median', query: p99.replace('0.99', '0.5'), format: time },
    { title: 'Decision time, p99', query: p99, format: time },
    { title: 'Messages per second', query: messages, format: Math.round },
  ];

  stdout.write(`| \`sharing\` | ${columns.map(({ title }) => title).join(' | ')} |\n`);
  stdout.write(`| --- |${' ---: |'.repeat(columns.length)}\n`);
  for (const sharing of STRATEGIES) {
    const cells = columns.map(async ({ title, query, format }) => {
      const sample = (await prometheus.query(query)).find((s) => s.metric['sharing'] === sharing);
      assert.ok(sample !== undefined, `"${title}" has no value for ${sharing}`);
      return format(sample.value);
    });
    stdout.write(`| \`${sharing}\` | ${(await Promise.all(cells)).join(' | ')} |\n`);
  }
}

new Command('npx node tools/demo/compare.ts')
  .description('Compares the sharing strategies on three instances, in about four minutes.')
  .parse();

await main();
