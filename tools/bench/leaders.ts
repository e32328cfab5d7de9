/**
 * Measures limits on which leaders decide, with five real instances: how exact they are while
 * instances join, leave, restart and crash, and how long a decision takes, compared with Redis.
 *
 * usage: npx node tools/bench/leaders.ts [--sharing leader] [--only WORD]
 *
 * `--only` takes a part of the name of an event, or `latency`. Each event takes 45 seconds.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Agent } from 'undici';
import { ask } from '../../test/integration/fleet.ts';
import type { PeerInstance, PeerSharingName } from '../../test/integration/peers/peers-fleet.ts';
import { startPeerFleet } from '../../test/integration/peers/peers-fleet.ts';
import { startEtcd } from '../../test/support/etcd.ts';
import { eventually } from '../../test/support/eventually.ts';
import { startUpstream } from '../../test/support/http.ts';
import { metric } from '../../test/support/metrics.ts';
import { startRedis } from '../../test/support/redis.ts';

const { values } = parseArgs({
  options: {
    sharing: { type: 'string', default: 'random-leaders' },
    only: { type: 'string', default: '' },
  },
});
const sharing = values.sharing as PeerSharingName;

const INSTANCES = 5;
const WINDOW_MS = 10_000;
const WINDOWS = 4;
/** Clients that send bursts to all instances. */
const BUSY = 20;
const BUSY_LIMIT = 10;
const BURST_EVERY_MS = 2_300;
/** Clients that send as many requests as they may, each to another instance. */
const MODERATE = 400;
const MODERATE_LIMIT = 5;
/** Into the first window. */
const EVENT_AFTER_MS = 8_000;
const DECISIONS = 20_000;

await using upstream = await startUpstream();
await using redis = await startRedis();
await using etcd = sharing === 'leader' ? await startEtcd() : undefined;
const limits = {
  busy: {
    key: 'header:x-api-key',
    rate: `${BUSY_LIMIT}/${WINDOW_MS}ms`,
    algorithm: 'fixed-window',
    sharing,
  },
  moderate: { key: 'header:x-api-key', rate: `${MODERATE_LIMIT}/1m`, sharing },
  strict: { key: 'header:x-api-key', rate: '10/1m', sharing, onFailure: 'deny' },
  leaders: { key: 'header:x-api-key', rate: '1000/1s', sharing },
  redis: { key: 'header:x-api-key', rate: '1000/1s', sharing: 'redis' },
};
await using fleet = await startPeerFleet({
  sharing,
  limit: {},
  upstream: upstream.url,
  instances: INSTANCES,
  // Like that of Redis, so that a busy machine does not look like a failure.
  peers: { timeout: '1s' },
  more: {
    log: { level: 'info', access: values.only === 'latency' ? 1 : 'off' },
    redis: { url: redis.url, timeout: '1s' },
    ...(etcd && { etcd: { endpoints: [etcd.endpoint] } }),
    limits,
    routes: Object.keys(limits).map((name) => ({
      match: { path: `/${name}` },
      upstream: 'app',
      limits: [name],
    })),
  },
});
const { instances } = fleet;
const agent = new Agent({ connections: 64, pipelining: 1, headersTimeout: 3_000 });
const stopped = new Set<PeerInstance>();

async function restart(instance: PeerInstance): Promise<void> {
  stopped.add(instance);
  await instance.gateway.stop();
  await start(instance);
}

async function start(instance: PeerInstance): Promise<void> {
  await instance.restart();
  stopped.delete(instance);
}

const [first, second] = instances as [PeerInstance, PeerInstance];
const EVENTS: Readonly<
  Record<string, { before?: () => Promise<void>; during?: () => Promise<void> }>
> = {
  none: {},
  'an instance joins': {
    before: async () => {
      stopped.add(first);
      await first.gateway.stop();
    },
    during: () => start(first),
  },
  'an instance restarts': { during: () => restart(second) },
  'all restart in turn': {
    during: async () => {
      for (const instance of instances) await restart(instance);
    },
  },
  'an instance crashes': {
    during: async () => {
      stopped.add(second);
      await second.gateway.kill9();
    },
  },
};

/** Returns the status of the response, or undefined if the instance has stopped. */
async function send(
  instance: PeerInstance | undefined,
  path: string,
  key: string,
): Promise<number | undefined> {
  if (instance === undefined || stopped.has(instance)) return undefined;
  try {
    return (await ask(agent, instance.gateway.url, key, path)).status;
  } catch {
    return undefined;
  }
}

const running = (): readonly PeerInstance[] =>
  instances.filter((instance) => !stopped.has(instance));
const random = <T>(all: readonly T[]): T | undefined => all[Math.floor(Math.random() * all.length)];

async function measure(name: string): Promise<string> {
  const { before, during } = EVENTS[name] ?? {};
  await before?.();
  await fleet.together(running());
  await eventually('each instance reaches all leaders', async () => {
    const probes = running().flatMap((instance) =>
      Array.from({ length: 50 }, () => send(instance, '/strict', String(Math.random()))),
    );
    return (await Promise.all(probes)).every((status) => status === 200);
  });
  const began = Math.ceil(Date.now() / WINDOW_MS) * WINDOW_MS;
  const end = began + WINDOWS * WINDOW_MS - 300;
  await sleep(began - Date.now() + 50);
  const unavailable: number[] = [];
  const busy = Array.from({ length: BUSY }, async (_, user) => {
    let allowed = 0;
    await sleep((BURST_EVERY_MS * user) / BUSY);
    while (Date.now() < end) {
      const burst = instances.flatMap((instance) =>
        Array.from({ length: 4 }, () => send(instance, '/busy', `${name}-${began}-${user}`)),
      );
      for (const status of await Promise.all(burst)) if (status === 200) allowed++;
      await sleep(BURST_EVERY_MS);
    }
    return allowed - WINDOWS * BUSY_LIMIT;
  });
  const moderate = Array.from({ length: MODERATE }, async (_, user) => {
    const times = Array.from(
      { length: MODERATE_LIMIT },
      () => Math.random() * (end - began - 500),
    ).sort((a, b) => a - b);
    let denied = 0;
    for (const time of times) {
      await sleep(Math.max(0, began + time - Date.now()));
      const status = await send(random(running()), '/moderate', `${name}-${began}-${user}`);
      if (status !== undefined && status !== 200) denied++;
    }
    return denied;
  });
  const probes: Promise<void>[] = [];
  const event = sleep(EVENT_AFTER_MS).then(async () => {
    const eventAt = Date.now();
    const done = during?.();
    while (Date.now() < end) {
      const sentAt = Date.now();
      const probe = send(random(running()), '/strict', String(Math.random())).then((status) => {
        if (status === 503) unavailable.push(sentAt - eventAt);
      });
      probes.push(probe);
      await sleep(5);
    }
    await done;
  });
  const [excess, denied] = await Promise.all([Promise.all(busy), Promise.all(moderate), event]);
  await Promise.all(probes);
  // Of processes that still run.
  const fallbacks = await Promise.all(
    running().map(({ gateway }) =>
      metric(gateway.adminUrl, /^sluice_fallback_decisions_total\{limit="(busy|moderate)"/),
    ),
  );
  for (const instance of stopped) await start(instance);
  // Later errors are timeouts of a busy machine.
  let lasted = 0;
  for (const at of unavailable.sort((a, b) => a - b)) if (at - lasted < 1_000) lasted = at;
  const mean = excess.reduce((sum, each) => sum + each, 0) / BUSY;
  const wrong = denied.reduce((sum, each) => sum + each, 0) / (MODERATE * MODERATE_LIMIT);
  const cells = [
    name,
    mean.toFixed(1),
    Math.max(...excess),
    `${(100 * wrong).toFixed(2)}%`,
    `${lasted} ms`,
    fallbacks.reduce((sum, each) => sum + each, 0),
  ];
  return `| ${cells.join(' | ')} |\n`;
}

/**
 * Decision times of one instance in milliseconds, as it logs them. Requests to both limits
 * alternate.
 */
async function latency(): Promise<void> {
  await fleet.together();
  const paths = ['/leaders', '/redis'] as const;
  for (let sent = 0; sent < DECISIONS; sent += 20) {
    const round = Array.from({ length: 20 }, (_, i) =>
      send(first, paths[i % 2] ?? '', `${(sent + i) % 997}`),
    );
    await Promise.all([...round, sleep(10)]);
  }
  await sleep(500);
  const lines = first.gateway.stdout().split('\n');
  for (const path of paths) {
    const times = lines
      .filter((line) => line.includes(`"path":"${path}"`))
      .map((line) => Number(/"decisionMs":([\d.]+)/.exec(line)?.[1]))
      .slice(1_000)
      .sort((a, b) => a - b);
    const quantile = (q: number): string =>
      (times[Math.floor(q * times.length)] ?? Number.NaN).toFixed(2);
    process.stdout.write(
      `${path}: p50 ${quantile(0.5)} ms, p99 ${quantile(0.99)} ms, ${times.length} decisions\n`,
    );
  }
}

if (values.only === 'latency') await latency();
else {
  process.stdout.write(
    `| ${sharing} | excess of a busy client | highest | ` +
      'falsely denied | unavailable for | by onFailure |\n',
  );
  process.stdout.write(`|${' --- |'.repeat(6)}\n`);
  for (const name of Object.keys(EVENTS))
    if (name.includes(values.only)) process.stdout.write(await measure(name));
}
await agent.close();
