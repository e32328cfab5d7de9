/**
 * Draws random histories for the simulator. A seed names a history in tests and in reports, so the
 * order in which random numbers are drawn must not change.
 */
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { Disturbance, History, HistoryEvent, Limits, RequestEvent } from './history.ts';
import type { Delays } from './world.ts';

/** Restricts what is drawn. */
export interface DrawOptions {
  readonly algorithm?: string | undefined;
  readonly lease?: string | undefined;
  /** `leader` or `random-leaders`. Default: `redis`. */
  readonly sharing?: string | undefined;
  /** Possible disturbances, such as `['redis crashes']`. */
  readonly disturbances?: readonly string[] | undefined;
}

/** The ways to draw from the random numbers of one seed. */
export interface Dice {
  readonly random: Random;
  /** Draws an integer from `min` to `max`, both included. */
  readonly between: (min: number, max: number) => number;
  readonly chance: (probability: number) => boolean;
  readonly pick: <T>(all: readonly T[]) => T;
}

/** What is drawn first, because the limits and the events of a history depend on it. */
interface Setting {
  /** The strategy between peers. It is absent if the instances use Redis. */
  readonly sharing: string | undefined;
  readonly lease: string;
  readonly instances: number;
  readonly nodes: number;
  readonly clients: number;
  readonly windowMs: number;
  /** The units that a limit allows in `windowMs`. */
  readonly count: number;
  readonly onFailure: string;
}

interface DrawnLimit {
  readonly capacity: number;
  /** The time after which the whole quota is available again. */
  readonly restMs: number;
  /** The limit as in the configuration file. */
  readonly settings: object;
}

const HARMLESS = ['crash', 'stop', 'set clock', 'reset', 'reload'];
const OUTAGES = ['partition', 'redis crashes', 'redis hangs'];
const ALL = [
  ...HARMLESS,
  ...OUTAGES,
  'pause',
  'slow network',
  'failover',
  'evict',
  'flush',
  'set redis clock',
];
/** Without Redis. */
const OF_PEERS = ['stop', 'reset', 'reload'];
const OUTAGES_OF_PEERS = ['crash', 'isolate'];
const ALL_OF_PEERS = [...OF_PEERS, ...OUTAGES_OF_PEERS, 'pause', 'slow network', 'set clock'];
const START_MS = 1_000;

/**
 * Draws a history: a few limits and clients, requests, and what goes wrong meanwhile. At the end,
 * clients use their whole quota.
 */
export function drawHistory(seed: number, options: DrawOptions = {}): History {
  const dice = diceOf(seed);
  const { random, between, chance, pick } = dice;

  const sharing = options.sharing === 'redis' ? undefined : options.sharing;
  const [harmless, outages, all] =
    sharing === undefined ? [HARMLESS, OUTAGES, ALL] : [OF_PEERS, OUTAGES_OF_PEERS, ALL_OF_PEERS];
  const kind = pick([harmless, outages, all]);
  const lease = options.lease ?? (chance(0.3) ? 'auto' : 'none');
  const isLeased = lease === 'auto';
  const instances = between(2, 5);
  const nodes = chance(0.75) ? 1 : between(2, 3);
  const clients = between(1, 3);
  const windowMs = pick([1_000, 2_000, 5_000, 10_000]);
  const count = isLeased ? between(60, 400) : between(2, 30);
  const onFailure = kind === all ? pick(['deny', 'deny', 'local', 'allow']) : 'local';
  const isCostly = chance(0.3);
  // What a request has really used is known at its end.
  const isCorrected = isCostly && chance(0.5);

  const setting = { sharing, lease, instances, nodes, clients, windowMs, count, onFailure };
  const drawNextLimit = (): DrawnLimit => drawLimit(dice, setting, options);
  const drawn = chance(0.25) ? [drawNextLimit(), drawNextLimit()] : [drawNextLimit()];
  const limits: Limits = Object.fromEntries(
    drawn.map(({ settings }, i) => [i === 0 ? 'a' : 'b', settings]),
  );

  const events: HistoryEvent[] = [];
  // Some clients stay on one instance.
  const homes = Array.from({ length: clients }, () =>
    chance(0.3) ? random.below(instances) : undefined,
  );
  const request = (at: number, client: number, more: Partial<RequestEvent> = {}): void => {
    const cost = isCostly && chance(0.4) ? between(1, Math.min(5, count)) : 1;
    const used = (): number => pick([0, 1, cost, cost + between(0, 5)]);
    const units = isCorrected
      ? { units: used(), estimates: Array.from({ length: between(0, 3) }, used) }
      : {};
    const ms = chance(0.1) ? between(1_000, 8_000) : between(0, 400);
    events.push({
      at: Math.round(at * 10) / 10,
      do: 'request',
      on: homes[client] ?? random.below(instances),
      client,
      cost,
      ms,
      ...units,
      ...more,
    });
  };
  const durationMs = durationOf(setting);
  const endsAt = START_MS + durationMs;
  const perMs = drawRequestsPerMs(dice, setting);
  for (let at = START_MS; at < endsAt; at += -Math.log(1 - random.next()) / perMs)
    request(at, random.below(clients));
  for (let bursts = between(0, 4); bursts > 0; bursts--) {
    const at = START_MS + random.next() * durationMs;
    const client = random.below(clients);
    const spread = pick([0, 3, 100]);
    for (let i = between(2, Math.min(60, 2 * count)); i > 0; i--)
      request(at + random.next() * spread, client);
  }

  const mostDisturbances = kind === all ? 6 : 3;
  const disturbances = Array.from(
    { length: kind === outages ? 1 : between(0, mostDisturbances) },
    () => drawDisturbance(dice, setting, pick(options.disturbances ?? kind), limits),
  );
  events.push(...disturbances);
  for (let at = START_MS; at < endsAt + 4_000; at += 700) {
    events.push({
      at,
      do: 'read',
      on: random.below(instances),
      limit: 'a',
      client: random.below(clients),
    });
  }

  // When everything has expired, each client has its whole quota again.
  const restMs = 4_000 + Math.max(...drawn.map((limit) => limit.restMs));
  const calmAt =
    Math.max(endsAt, ...disturbances.map((event) => event.at + ('ms' in event ? event.ms : 0))) +
    restMs;
  for (let client = 0; client < clients; client++) {
    const requests = Math.min(...drawn.map(({ capacity }) => capacity)) + 2;
    for (let i = 0; i < requests; i++)
      request(calmAt + random.next() * 5, client, { cost: 1, units: 1, estimates: [], ms: 300 });
    request(calmAt + 100, client, { cost: 1, units: 1, estimates: [], ms: 0, retries: true });
  }
  events.sort((a, b) => a.at - b.at);
  const delays = drawDelays(dice, setting);
  if (sharing === undefined) return { seed, instances, nodes, delays, limits, events };
  return { seed, instances, nodes: 0, delays, peers: { settings: {}, loss: 0 }, limits, events };
}

/** Returns dice whose throws follow from the seed. */
export function diceOf(seed: number): Dice {
  const random = seededRandom(seed);
  return {
    random,
    between: (min, max) => min + random.below(max - min + 1),
    chance: (probability) => random.next() < probability,
    pick: (all) => {
      const item = all[random.below(all.length)];
      if (item === undefined) throw new RangeError('nothing to choose from');
      return item;
    },
  };
}

/** Returns the milliseconds in which requests and disturbances happen: about three windows. */
function durationOf({ windowMs }: Setting): number {
  return Math.min(20_000, Math.max(4_000, 3 * windowMs));
}

function drawLimit(
  { between, chance, pick }: Dice,
  { sharing, lease, windowMs, count, onFailure }: Setting,
  wanted: DrawOptions,
): DrawnLimit {
  const algorithm =
    wanted.algorithm ??
    pick(['sliding-window', 'sliding-window', 'fixed-window', 'token-bucket', 'concurrency']);
  const common = {
    algorithm,
    onFailure,
    ...(sharing && { sharing }),
    ...(chance(0.2) && { mode: 'shadow' }),
  };

  if (algorithm === 'concurrency') {
    const max = between(1, 6);
    const leaseTime = onFailure === 'deny' ? 15 : pick([5, 10]);
    return {
      capacity: max,
      restMs: leaseTime * 1_000,
      settings: { ...common, max, leaseTime: `${leaseTime}s` },
    };
  }

  const rate = [`${count}/${windowMs}ms`];
  const burst = algorithm === 'token-bucket' && chance(0.5) ? between(1, 2 * count) : undefined;
  if (algorithm !== 'token-bucket' && chance(0.25)) rate.push(`${count * 2}/${windowMs * 4}ms`);
  // Only histories with leases have large limits. Some of their sliding windows get no lease, so
  // that the promise to allow 97% of a large limit is checked.
  const omitsLease = algorithm === 'sliding-window' && chance(0.3) && wanted.lease === undefined;
  return {
    capacity: burst ?? count,
    restMs: windowMs * (rate.length > 1 ? 4.5 : 2),
    settings: {
      ...common,
      rate,
      cost: 'header:x-cost',
      ...(burst !== undefined && { burst }),
      ...(lease === 'auto' && algorithm.endsWith('window') && !omitsLease && { lease }),
    },
  };
}

/** @throws RangeError if no disturbance has this name. */
function drawDisturbance(
  { random, between, chance, pick }: Dice,
  setting: Setting,
  name: string,
  limits: Limits,
): Disturbance {
  const { instances, nodes, clients, count } = setting;
  const at = START_MS + random.below(durationOf(setting));
  const on = random.below(instances);
  const node = random.below(nodes);
  const client = random.below(clients);
  const ms = pick([50, 250, 1_000, 4_000]);
  const sign = pick([-1, 1]);

  switch (name) {
    case 'crash':
      return { at, do: name, on, ms: 1_000 };
    case 'stop':
      return { at, do: name, on, ms: 9_000 };
    case 'pause':
      return { at, do: name, on, ms };
    case 'set clock':
      return { at, do: name, on, by: sign * pick([5, 500, 20_000, 3_600_000]) };
    case 'isolate':
      return { at, do: name, all: [on], ms };
    case 'partition':
      return { at, do: name, on, node, ms };
    case 'slow network':
      return { at, do: name, by: pick([30, 60, 200]), ms };
    case 'redis crashes':
      return { at, do: name, node, ms, losesData: chance(0.5) };
    case 'redis hangs':
      return { at, do: name, node, ms };
    case 'failover':
      return { at, do: name, node, ms, lag: pick([0, 10, 300]) };
    case 'evict':
      return { at, do: name, node, client };
    case 'flush':
      return { at, do: name, node };
    case 'set redis clock':
      return { at, do: name, node, by: sign * pick([5, 100, 1_000]) };
    case 'reset':
      return { at, do: name, on, limit: 'a', client };
    case 'reload': {
      const factor = between(2, 2 * count) / count;
      const scaled = (units: string): string =>
        String(Math.max(1, Math.round(Number(units) * factor)));
      const change = JSON.stringify(limits).replace(/\d+(?=\/\d+ms)/g, scaled);
      return { at, do: name, limits: JSON.parse(change) };
    }
    default:
      throw new RangeError(`unknown disturbance ${name}`);
  }
}

/** Draws a demand from half the limit to 3.5 times the limit. Leases need busy clients. */
function drawRequestsPerMs({ random }: Dice, { lease, count, windowMs }: Setting): number {
  const demand = (count / windowMs) * (0.5 + 3 * random.next());
  return lease === 'auto'
    ? Math.min(0.4, Math.max(0.06, demand))
    : Math.min(0.06, Math.max(0.005, demand));
}

function drawDelays({ pick }: Dice, { sharing }: Setting): Delays {
  const usual = { minMs: 0.1, maxMs: 0.5, slowShare: 0, slowMs: 0 };
  return pick([
    usual,
    { minMs: 0.3, maxMs: 3, slowShare: 0.02, slowMs: 10 },
    // Leaders are for instances that are close to each other.
    sharing === undefined ? { minMs: 5, maxMs: 9, slowShare: 0, slowMs: 0 } : usual,
  ]);
}
