/**
 * Measures how exact limits are during failures, for tools/bench/more-results.md: three instances
 * with a real Redis and etcd, and clients that always want more than their limit.
 *
 * Prints a Markdown table to stdout and progress to stderr, and exits with 1 if a measurement
 * exceeds its bound: on a busy machine, Redis can time out without a failure. Needs root, to create
 * network namespaces.
 */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { Agent } from 'undici';
import { PEER_SHARINGS } from '../../src/base/vocabulary/sharings.ts';
import type { PeerInstance } from '../../test/support/instances/peer-fleet.ts';
import { peersOf, startPeerFleet } from '../../test/support/instances/peer-fleet.ts';
import { ask } from '../../test/support/instances/redis-fleet.ts';
import { noNetwork, startNetwork } from '../../test/support/machine/network.ts';
import { startEtcd } from '../../test/support/servers/etcd.ts';
import { startRedis } from '../../test/support/servers/redis.ts';
import type { Relay } from '../../test/support/stand-ins/relay.ts';
import { startRelay } from '../../test/support/stand-ins/relay.ts';
import { startUpstream } from '../../test/support/stand-ins/upstream.ts';
import { eventually } from '../../test/support/time/eventually.ts';
import { staleness } from '../../test/support/time/staleness.ts';
import type { ClientResponse } from './client-accuracy.ts';
import { clientAccuracy } from './client-accuracy.ts';

const SHARINGS = ['redis', ...PEER_SHARINGS] as const;
type Sharing = (typeof SHARINGS)[number];

const INSTANCES = 3;
const LIMIT = 30;
const WINDOW_MS = 3_600_000;
/** Of one client, for 10 seconds. */
const PER_SECOND = 20;
const REQUESTS = 200;
/**
 * Not a multiple of the time between two requests, so that clients do not send at the same time.
 */
const CLIENT_EVERY_MS = 890;
const BEFORE_MS = 4_000;
const FAILURE_MS = 10_000;
/**
 * Shorter than clients are active, so that some of them use up their quota before, and continue
 * afterwards.
 */
const RESTART_MS = 2_000;
const AFTER_MS = 9_000;

const command = new Command('npm run bench -- failures')
  .description('Measures how exact limits are during failures. Needs root.')
  .option('--only <word>', 'a part of the name of a failure or sharing strategy', '')
  .option('--json <file>', 'a file for all numbers')
  .parse();
const options = command.opts<{ only: string; json?: string }>();
if (noNetwork !== undefined) command.error(`this benchmark ${noNetwork}`);

using network = startNetwork(INSTANCES);
await using upstream = await startUpstream(undefined, network.gatewayIp);
await using redis = await startRedis({ args: ['--appendonly', 'yes'] });
await using etcd = await startEtcd();
await using stack = new AsyncDisposableStack();
const relayTo = async ({ port }: { port: number }): Promise<Relay> =>
  stack.use(await startRelay(port, network.gatewayIp));
/** Between each instance and Redis, and between each instance and etcd. */
const relays = await Promise.all(
  network.hosts.map(() => Promise.all([relayTo(redis), relayTo(etcd)])),
);
await using fleet = await startPeerFleet({
  sharing: 'mesh',
  limit: {},
  upstream: upstream.url,
  instances: INSTANCES,
  network,
  more: {
    limits: Object.fromEntries(
      SHARINGS.map((sharing) => [
        sharing,
        { key: 'header:x-api-key', rate: `${LIMIT}/${WINDOW_MS}ms`, sharing },
      ]),
    ),
    routes: SHARINGS.map((sharing) => ({
      match: { path: `/${sharing}` },
      upstream: 'app',
      limits: [sharing],
    })),
  },
  moreOf: (instance) => {
    const [toRedis, toEtcd] = (relays[instance] ?? []).map(
      ({ port }) => `${network.gatewayIp}:${port}`,
    );
    // A longer timeout than the default, so that a busy machine does not look like a slow Redis.
    return {
      redis: { url: `redis://${toRedis}`, timeout: '250ms' },
      etcd: { endpoints: [`http://${toEtcd}`], keyPrefix: 'bench' },
    };
  },
});
const { instances } = fleet;

/** The maximum for one client. */
interface Bound {
  readonly excess: number;
  readonly falseDenials: number;
  readonly recoveryMs: number;
}

interface Failure {
  readonly name: string;
  readonly sharings: readonly Sharing[];
  readonly bound: (sharing: Sharing) => Bound;
  /** @param leader index of the elected leader */
  readonly begin: (leader: number) => unknown;
  readonly forMs?: number;
  /** Without it, the failure lasts, and the recovery time counts from its beginning. */
  readonly end?: (leader: number) => unknown;
}

/** A request that a failure interrupts can be charged without a response. */
const IN_PROGRESS = 1;
/** What an instance allows one client without Redis, or without some of its peers. */
const SHARE = LIMIT / INSTANCES;
/**
 * A client on one instance gets only that share. One that has used up its quota gets it again from
 * other instances.
 */
const OTHER_SHARES = LIMIT - SHARE;

/**
 * The difference from a single limiter without a failure: the requests in the time until all
 * instances know a count, and 2 that leaders do not distribute at once. A delay of 100 ms is an
 * allowance for a busy machine.
 */
function usual(sharing: Sharing): number {
  const tauMs = staleness({ sharing, instances: INSTANCES, intervalMs: 100, delayMs: 100 });
  return (PER_SECOND * tauMs) / 1_000 + (sharing.includes('leader') ? 2 : 0);
}

const REDIS_OUTAGE: Pick<Failure, 'sharings' | 'bound'> = {
  sharings: ['redis'],
  bound: () => ({ excess: OTHER_SHARES, falseDenials: OTHER_SHARES, recoveryMs: 3_000 }),
};

const FAILURES: readonly Failure[] = [
  {
    name: 'none',
    sharings: SHARINGS,
    bound: (sharing) => ({ excess: usual(sharing), falseDenials: usual(sharing), recoveryMs: 0 }),
    begin: () => {},
  },
  {
    name: 'Redis crashes and loses its data',
    ...REDIS_OUTAGE,
    forMs: RESTART_MS,
    begin: async () => {
      await redis.kill9();
      rmSync(join(redis.dir, 'appendonlydir'), { recursive: true });
    },
    end: () => redis.restart(),
  },
  {
    name: 'Redis crashes and keeps its data',
    ...REDIS_OUTAGE,
    forMs: RESTART_MS,
    begin: () => redis.kill9(),
    end: () => redis.restart(),
  },
  { name: 'Redis hangs', ...REDIS_OUTAGE, begin: () => redis.freeze(), end: () => redis.thaw() },
  {
    name: 'etcd hangs',
    sharings: ['leader'],
    // Instances follow a leader for up to 1.5 s after it has stepped down.
    bound: (sharing) => ({
      excess: 1.5 * PER_SECOND + usual(sharing),
      falseDenials: OTHER_SHARES,
      recoveryMs: 2_000,
    }),
    begin: () => etcd.freeze(),
    end: () => etcd.thaw(),
  },
  {
    name: 'an instance is cut off',
    sharings: SHARINGS,
    bound: (sharing) => {
      // With Redis, it allows its share. Otherwise, each side allows the whole limit until it
      // notices, and without a leader, each instance does.
      const excess = { redis: SHARE, leader: (INSTANCES - 1) * LIMIT }[sharing as string] ?? LIMIT;
      return { excess: excess + usual(sharing), falseDenials: OTHER_SHARES, recoveryMs: 3_000 };
    },
    begin: (leader) => {
      const others = [...instances.keys()].filter((i) => i !== leader);
      network.partition([leader], others);
      for (const relay of relays[leader] ?? []) relay.cut();
    },
    end: (leader) => {
      network.heal();
      for (const relay of relays[leader] ?? []) relay.restore();
    },
  },
  // The last one, because the instance is not started again.
  {
    name: 'an instance crashes',
    sharings: SHARINGS,
    bound: (sharing) => {
      if (sharing === 'redis') return { excess: 0, falseDenials: IN_PROGRESS, recoveryMs: 0 };
      // Until there is a new leader, the others do not know each other's requests.
      if (sharing === 'leader')
        return { excess: LIMIT + usual(sharing), falseDenials: OTHER_SHARES, recoveryMs: 7_000 };
      // Its last requests are lost, too.
      return { excess: 2 * usual(sharing), falseDenials: usual(sharing), recoveryMs: 0 };
    },
    begin: (leader) => instances[leader]?.gateway.kill9(),
  },
];

interface Client {
  readonly sharing: Sharing;
  readonly responses: ClientResponse[];
}

/**
 * Starts new clients of each strategy until `signal` aborts. A third uses all instances in
 * rotation, a third only one, like clients that keep a connection, and a third changes to another
 * instance after as many requests as the limit allows.
 */
async function sendRequests(
  sharings: readonly Sharing[],
  signal: AbortSignal,
): Promise<readonly Client[]> {
  const agent = new Agent({ connections: 64, pipelining: 1, headersTimeout: 3_000 });
  const clients: Client[] = [];
  const pending: Promise<void>[] = [];
  const run = async ({ sharing, responses }: Client, number: number): Promise<void> => {
    const key = `${Date.now()}-${number}`;
    const first = Math.floor(number / 3);
    for (let i = 0; i < REQUESTS && !signal.aborted; i++) {
      const instance = [i, first, first + Math.floor(i / LIMIT)][number % 3] ?? 0;
      const { gateway } = instances[instance % INSTANCES] as PeerInstance;
      const sentAt = performance.now();
      const respond = ({ status }: { status: number }): void => {
        if (status !== 200 && status !== 429)
          throw new Error(`${sharing}: unexpected response ${status}`);
        responses.push({ sentAt, at: performance.now(), isAllowed: status === 200 });
      };
      // A crashed instance does not respond.
      pending.push(ask(agent, gateway.url, key, `/${sharing}`).then(respond, () => {}));
      await sleep(1_000 / PER_SECOND);
    }
  };
  for (let number = 0; !signal.aborted; number++) {
    for (const sharing of sharings) {
      const client: Client = { sharing, responses: [] };
      clients.push(client);
      pending.push(run(client, number));
      await sleep(CLIENT_EVERY_MS / sharings.length);
    }
  }
  while (pending.length > 0) await pending.pop();
  await agent.close();
  return clients;
}

interface Result extends Bound {
  readonly failure: string;
  readonly sharing: Sharing;
  /** Of all clients. */
  readonly allowed: number;
  readonly totalExcess: number;
  readonly bound: Bound;
}

async function measure(failure: Failure, sharings: readonly Sharing[]): Promise<readonly Result[]> {
  const { name, bound, begin, end, forMs = FAILURE_MS } = failure;
  await fleet.together();
  const leader = await eventually('a leader is elected', async () => {
    const { leaders } = await peersOf(instances[0] as PeerInstance);
    const elected = leaders.find(({ sharing }) => sharing === 'leader')?.address;
    return (
      elected !== undefined && instances.findIndex(({ peerAddress }) => peerAddress === elected)
    );
  });
  const stop = new AbortController();
  const load = sendRequests(sharings, stop.signal);
  await sleep(BEFORE_MS);
  let recoversFrom = performance.now();
  await begin(leader);
  if (end !== undefined) {
    await sleep(forMs);
    await end(leader);
    recoversFrom = performance.now();
  }
  await sleep(AFTER_MS);
  stop.abort();
  const clients = await load;
  return sharings.map((sharing) => {
    const own = clients
      .filter((client) => client.sharing === sharing)
      .map(({ responses }) => responses);
    const each = own.map((responses) =>
      clientAccuracy(responses, LIMIT, usual(sharing) + IN_PROGRESS),
    );
    return {
      failure: name,
      sharing,
      bound: bound(sharing),
      allowed: own.flat().filter(({ isAllowed }) => isAllowed).length,
      totalExcess: each.reduce((sum, { excess }) => sum + excess, 0),
      excess: Math.max(...each.map(({ excess }) => excess)),
      falseDenials: Math.max(...each.map(({ falseDenials }) => falseDenials)),
      recoveryMs: Math.max(0, ...each.map(({ lastErrorAt }) => lastErrorAt - recoversFrom)),
    };
  });
}

function formatRow(
  { failure, sharing, bound, ...measured }: Result,
  i: number,
  all: readonly Result[],
): string {
  const seconds = (ms: number): string =>
    ms === WINDOW_MS ? '1 h' : `${Number((ms / 1_000).toFixed(1))} s`;
  const cells = [
    all[i - 1]?.failure === failure ? '' : failure,
    `\`${sharing}\``,
    `${measured.excess} (≤ ${bound.excess})`,
    `${((100 * measured.totalExcess) / measured.allowed).toFixed(1)}%`,
    `${measured.falseDenials} (≤ ${bound.falseDenials})`,
    failure === 'none' ? '–' : `${seconds(measured.recoveryMs)} (≤ ${seconds(bound.recoveryMs)})`,
  ];
  return `| ${cells.join(' | ')} |\n`;
}

const results: Result[] = [];
for (const failure of FAILURES) {
  const sharings = failure.sharings.filter(
    (each) => failure.name.includes(options.only) || each.includes(options.only),
  );
  if (sharings.length === 0) continue;
  process.stderr.write(`${failure.name}: ${sharings.join(', ')}\n`);
  results.push(...(await measure(failure, sharings)));
}
process.stdout.write(
  '| failure | `sharing` | excess | of all clients | false denials | recovery time |\n',
);
process.stdout.write(`|${' --- |'.repeat(6)}\n${results.map(formatRow).join('')}`);
if (options.json !== undefined)
  writeFileSync(options.json, `${JSON.stringify(results, undefined, 2)}\n`);
const isAbove = ({ bound, ...measured }: Result): boolean =>
  (['excess', 'falseDenials', 'recoveryMs'] as const).some((name) => measured[name] > bound[name]);
if (results.some(isAbove)) process.exitCode = 1;
