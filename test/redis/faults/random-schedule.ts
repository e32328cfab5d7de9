/** Draws schedules of faults from a seed. */
import assert from 'node:assert/strict';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { NodeRole, Role, Schedule, ScheduleStep, Seeds, Target } from './schedule.ts';
import { CLUSTER_NODES, GATEWAYS, PRIMARIES, REPLICAS, SENTINEL_NODES } from './schedule.ts';

type Setup = Schedule['store'];

/** A kind of fault, and how often it is drawn in relation to the other kinds. */
type WeightedFault = readonly [weight: number, draw: () => ScheduleStep];

/** Returns the same schedule for the same arguments. Each round has one to five faults. */
export function randomSchedule(kind: Setup['kind'], seed: number, rounds: number): Schedule {
  const random = seededRandom(seed);
  const announcesNames = random.next() < 0.6;
  const store: Setup =
    kind === 'cluster'
      ? { kind, announcesNames, requiresFullCoverage: random.next() < 0.25 }
      : { kind, announcesNames, requiresReplica: random.next() < 0.6 };
  const dice = new FaultDice(random, store);

  return {
    store,
    seeds: { g0: 'three', g1: 'all', g2: dice.unusualSeeds() },
    rounds: Array.from({ length: rounds }, () => dice.round()),
  };
}

/** Draws the faults that are possible with one setup of Redis. */
class FaultDice {
  readonly #random: Random;
  readonly #store: Setup;
  readonly #nodes: readonly NodeRole[];

  constructor(random: Random, store: Setup) {
    this.#random = random;
    this.#store = store;
    this.#nodes = store.kind === 'cluster' ? CLUSTER_NODES : SENTINEL_NODES;
  }

  unusualSeeds(): Seeds {
    if (this.#store.kind === 'cluster') return this.#pick(['service', 'one']);
    // With a single name, a gateway listens to one sentinel at most. It may then keep counting on
    // a replaced primary that accepts writes, as docs/reference/redis.md states.
    return this.#store.requiresReplica ? this.#pick(['service', 'url']) : 'all';
  }

  round(): ScheduleStep[] {
    const faults = [...this.#serverFaults(), ...this.#networkFaults(), ...this.#gatewayFaults()];
    const draws = faults.flatMap(([weight, draw]) => Array.from({ length: weight }, () => draw));
    const count = this.#pick([1, 2, 3, 3, 4, 5]);

    const steps = [this.#pick(draws)()];
    for (let drawn = 1; drawn < count; drawn++) {
      const seconds = this.#pick([0, 0, 1, 3, 6]);
      if (seconds > 0) steps.push({ kind: 'wait', seconds });
      steps.push(this.#pick(draws)());
    }
    return steps;
  }

  #serverFaults(): WeightedFault[] {
    const victim = () => ({ node: this.#node(), target: this.#target() });
    const loss = () => this.#pick(['nothing', 'nothing', 'data', 'disk']);
    const common: WeightedFault[] = [
      [3, () => ({ kind: 'crash', ...victim(), loses: loss() })],
      [2, () => ({ kind: 'restart', ...victim(), loses: loss() })],
      [3, () => ({ kind: 'freeze', ...victim(), seconds: this.#pick([1, 3, 4, 7, 99]) })],
      [1, () => ({ kind: 'kill-connections' })],
      [1, () => ({ kind: 'flush-scripts' })],
      [1, () => ({ kind: 'fill-memory', node: this.#node() })],
      [2, () => ({ kind: 'change-password', fileLagSeconds: this.#pick([-2, 0, 2]) })],
    ];
    if (this.#store.kind === 'sentinel') {
      return [...common, [3, () => ({ kind: 'sentinel-failover', node: this.#node() })]];
    }
    return [
      ...common,
      [2, () => ({ kind: 'handover', node: this.#pick(REPLICAS) })],
      [3, () => ({ kind: 'takeover', nodes: this.#some(REPLICAS) })],
      [2, () => this.#reshard()],
    ];
  }

  #networkFaults(): WeightedFault[] {
    // Sentinels that know each other by IP address do not survive a change of these addresses.
    const canMove = this.#store.kind === 'cluster' || this.#store.announcesNames;
    return [
      [4, () => this.#splitWithGateways()],
      [3, () => this.#isolateNode()],
      [1, () => ({ kind: 'split', side: [this.#node()], otherSide: [this.#node()] })],
      [4, () => this.#cut()],
      [1, () => ({ kind: 'heal-network' })],
      [1, () => ({ kind: 'dns-outage', seconds: this.#pick([3, 8]) })],
      [canMove ? 4 : 0, () => this.#move()],
    ];
  }

  #gatewayFaults(): WeightedFault[] {
    const gateway = () => this.#pick(GATEWAYS);
    return [
      [1, () => ({ kind: 'freeze-gateway', gateway: gateway(), seconds: this.#pick([2, 6, 12]) })],
      [2, () => ({ kind: 'restart-gateway', gateway: gateway() })],
      [1, () => ({ kind: 'idle-gateway', gateway: gateway() })],
    ];
  }

  #splitWithGateways(): ScheduleStep {
    const side: Role[] = this.#some(this.#nodes);
    const otherSide: Role[] = this.#nodes.filter((node) => !side.includes(node));
    const neitherSide: Role[] = [];
    for (const gateway of GATEWAYS) this.#pick([side, otherSide, neitherSide]).push(gateway);
    return { kind: 'split', side, otherSide };
  }

  #isolateNode(): ScheduleStep {
    const node = this.#node();
    return { kind: 'split', side: [node], otherSide: this.#nodes.filter((each) => each !== node) };
  }

  #cut(): ScheduleStep {
    return {
      kind: 'cut',
      gateways: this.#some(GATEWAYS),
      nodes: this.#some(this.#nodes),
      drops: this.#pick(['both', 'both', 'requests', 'replies']),
    };
  }

  #move(): ScheduleStep {
    return {
      kind: 'move',
      nodes: this.#random.next() < 0.4 ? this.#some(this.#nodes) : [this.#node()],
      addresses: this.#pick(['new', 'swapped']),
      awaySeconds: this.#pick([0, 2, 6]),
      dnsLagSeconds: this.#pick([0, 0, 5]),
    };
  }

  #reshard(): ScheduleStep {
    const from = this.#pick(PRIMARIES);
    return { kind: 'reshard', from, to: this.#pick(PRIMARIES.filter((node) => node !== from)) };
  }

  /** A primary is three times as likely as a replica. */
  #node(): NodeRole {
    const primaries = this.#nodes.filter((node) => node.startsWith('p'));
    return this.#pick([...this.#nodes, ...primaries, ...primaries]);
  }

  #target(): Target {
    if (this.#store.kind === 'cluster') return 'server';
    return this.#pick(['server', 'sentinel', 'both', 'both']);
  }

  /** Returns at least one of the roles, and at most a bare majority. */
  #some<T extends Role>(roles: readonly T[]): T[] {
    const count = 1 + this.#random.below(Math.floor(roles.length / 2) + 1);
    const chosen = new Set<T>();
    while (chosen.size < count) chosen.add(this.#pick(roles));
    return [...chosen].sort();
  }

  #pick<const T>(choices: readonly T[]): T {
    const choice = choices[this.#random.below(choices.length)];
    assert.ok(choice !== undefined);
    return choice;
  }
}
