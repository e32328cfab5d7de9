/**
 * Takes away each thing that a sharing strategy depends on, from real instances. The status must
 * show a problem while the log warns of the failure, and none afterwards.
 */
import assert from 'node:assert/strict';
import { renameSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import type { Snapshot } from '../../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import type { Verdict } from '../../../../src/extensions/dashboard/status/verdict-schema.ts';
import type {
  PeerFleet,
  PeerFleetOptions,
  PeerInstance,
} from '../../../support/instances/peer-fleet.ts';
import {
  callAdmin,
  startPeerFleet,
  startRequestLoad,
} from '../../../support/instances/peer-fleet.ts';
import type { Network } from '../../../support/machine/network.ts';
import { noNetwork, startNetwork } from '../../../support/machine/network.ts';
import type { Etcd } from '../../../support/servers/etcd.ts';
import { startEtcd } from '../../../support/servers/etcd.ts';
import type { Redis } from '../../../support/servers/redis.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE, PATIENCE_MS } from '../../../support/time/patience.ts';

const STRATEGIES = ['redis', 'mesh', 'gossip', 'leader', 'random-leaders'] as const;
type StrategyName = (typeof STRATEGIES)[number];

/** The status warns of failed calls to Redis for this long. */
const LAST_MINUTE_MS = 60_000;

/** These warnings are true on a busy machine, whatever the test does. */
const OF_BUSY_MACHINE = /^This instance is overloaded$|^Redis is slow$/;

/** How the instances of a strategy report a failure. */
interface Report {
  readonly log: RegExp;
  readonly title: RegExp;
  readonly level: Verdict['level'];
}

interface Failure {
  readonly name: string;
  begin(): unknown;
  end(): unknown;
  /** The strategies that depend on what has failed. */
  readonly reports: Partial<Record<StrategyName, Report>>;
}

const NO_REGISTRY: Report = {
  log: /registry in \w+ unavailable/,
  title: /discover/,
  level: 'warn',
};
const NO_ACKS: Report = { log: /do not answer pings/, title: /pings/, level: 'bad' };
const DEAD_PEER: Report = { log: /peers: unreachable/, title: /are unreachable/, level: 'bad' };

let network: Network;
let redis: Redis;
let etcd: Etcd;
const fleets = new Map<StrategyName, PeerFleet>();

function fleetOf(strategy: StrategyName): PeerFleet {
  return fleets.get(strategy) ?? assert.fail(`${strategy} has not started`);
}

const FAILURES: readonly Failure[] = [
  {
    name: 'etcd',
    begin: () => etcd.kill9(),
    end: () => etcd.restart(),
    reports: {
      leader: { log: /etcd is unavailable/, title: /^etcd is unavailable/, level: 'bad' },
      'random-leaders': NO_REGISTRY,
    },
  },
  {
    name: 'the file with the peers',
    begin: () => renameSync(fleetOf('mesh').list, `${fleetOf('mesh').list}.moved`),
    end: () => renameSync(`${fleetOf('mesh').list}.moved`, fleetOf('mesh').list),
    reports: { mesh: { log: /list of hosts not found/, title: /discover/, level: 'warn' } },
  },
  {
    name: 'UDP between the peers',
    begin: () => network.dropUdp(),
    end: () => network.heal(),
    reports: { mesh: NO_ACKS, gossip: NO_ACKS },
  },
  {
    name: 'the network between the peers',
    begin: () => network.partition([0], [1]),
    end: () => network.heal(),
    reports: { mesh: DEAD_PEER, gossip: DEAD_PEER, leader: DEAD_PEER, 'random-leaders': DEAD_PEER },
  },
  {
    name: 'Redis',
    begin: () => redis.kill9(),
    end: () => redis.restart(),
    reports: {
      redis: { log: /redis: connection failed/, title: /^Redis is unreachable/, level: 'bad' },
      gossip: NO_REGISTRY,
    },
  },
];

/** Returns settings with which the fleets together use each store, transport and registry. */
function settingsOf(strategy: StrategyName): Pick<PeerFleetOptions, 'sharing' | 'peers' | 'more'> {
  const inRedis = {
    redis: {
      url: `redis://${network.gatewayIp}:${redis.port}`,
      keyPrefix: strategy,
      timeout: PATIENCE,
    },
  };
  const inEtcd = { etcd: { endpoints: [etcd.endpoint], keyPrefix: strategy } };
  switch (strategy) {
    case 'redis':
      return { sharing: 'mesh', more: { ...inRedis, peers: undefined } };
    case 'mesh':
      return { sharing: strategy, peers: { transport: 'udp' } };
    case 'gossip': {
      const peers = { transport: 'udp', discovery: { registry: 'redis' } };
      return { sharing: strategy, peers, more: inRedis };
    }
    case 'leader':
      return { sharing: strategy, more: inEtcd };
    case 'random-leaders':
      return { sharing: strategy, peers: { discovery: { registry: 'etcd' } }, more: inEtcd };
  }
}

async function verdictOf(instance: PeerInstance): Promise<Verdict> {
  const response = await callAdmin(instance, 'GET', '/v1/snapshot?fleet=false');
  return ((await response.json()) as Snapshot).verdict;
}

async function untilHealthy(strategy: StrategyName): Promise<void> {
  for (const instance of fleetOf(strategy).instances) {
    const hasNoProblems = async () => {
      const verdict = await verdictOf(instance);
      const problems = verdict.problems.filter(({ title }) => !OF_BUSY_MACHINE.test(title));
      assert.equal(problems.length, 0, JSON.stringify(problems));
      return true;
    };
    const options = { every: 200, within: LAST_MINUTE_MS + PATIENCE_MS };
    await eventually(`${strategy} has no problems`, hasNoProblems, options);
  }
}

/** Starts to read the logs, and returns a function that waits for the report of each instance. */
function watch(strategy: StrategyName, { log, title, level }: Report): () => Promise<void> {
  const logs = fleetOf(strategy).instances.map((instance) => {
    const start = instance.gateway.stdout().length;
    return { instance, newLines: () => instance.gateway.stdout().slice(start) };
  });

  return async () => {
    for (const { instance, newLines } of logs) {
      await eventually(`the log of ${strategy} matches ${log}`, () => log.test(newLines()));
      const showsProblem = async () => {
        const { problems } = await verdictOf(instance);
        const problem = problems.find((each) => title.test(each.title));
        assert.equal(problem?.level, level, JSON.stringify(problems));
        return true;
      };
      await eventually(`the status of ${strategy} matches ${title}`, showsProblem, { every: 200 });
    }
  };
}

describe('the status of each strategy', { skip: noNetwork }, () => {
  const resources = new AsyncDisposableStack();

  before(async () => {
    network = resources.use(startNetwork(2));
    const args = ['--bind', '127.0.0.1', network.gatewayIp, '--protected-mode', 'no'];
    redis = resources.use(await startRedis({ args }));
    etcd = resources.use(await startEtcd({ host: network.gatewayIp }));

    for (const strategy of STRATEGIES) {
      const fleet = await startPeerFleet({
        ...settingsOf(strategy),
        // A pause of a busy machine must not cause fallbacks, which the status would rightly show.
        peersOf: () => ({ timeout: PATIENCE }),
        limit: { rate: '100000/1m', sharing: strategy, onFailure: 'deny' },
        upstream: 'http://127.0.0.1:1',
        moreOf: () => ({
          upstreams: undefined,
          routes: [{ respond: {}, limits: ['shared', 'alone'] }],
        }),
        instances: 2,
        network,
      });
      fleets.set(strategy, resources.use(fleet));
      if (strategy !== 'redis') await fleet.together();

      const load = startRequestLoad(fleet.instances, 5);
      resources.defer(() => load.stop());
    }
  });
  after(() => resources.disposeAsync());

  for (const failure of FAILURES) {
    it(`shows a problem only while ${failure.name} is missing`, async () => {
      const affected = STRATEGIES.flatMap((strategy) => {
        const report = failure.reports[strategy];
        return report === undefined ? [] : [{ strategy, untilReported: watch(strategy, report) }];
      });
      for (const { strategy } of affected) await untilHealthy(strategy);

      await failure.begin();
      try {
        for (const { untilReported } of affected) await untilReported();
      } finally {
        await failure.end();
      }

      for (const { strategy } of affected) await untilHealthy(strategy);
    });
  }
});
