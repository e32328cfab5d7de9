/**
 * Measures whether a busy Redis decides again after a fault, and what floods get meanwhile. Library
 * processes check busy keys at a constant rate before, during and after the fault.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Redis } from '../../../test/support/servers/redis.ts';
import { DriverProcess } from '../driver-process.ts';
import { cpuMicroseconds } from '../process.ts';
import { limitCpu } from './cpu-limit.ts';
import type { BusyCommand, BusyReport, BusySettings, Call } from './messages.ts';
import type { Column, Measurement } from './output.ts';
import { progress, showPercent, showSeconds } from './output.ts';
import type { Store } from './stores.ts';

/** The load and the times of one run. */
export interface BusyPlan extends Pick<BusySettings, 'processes' | 'rate'> {
  /** The percentage of a core that each server of Redis may use. Default: no limit */
  readonly cpu?: number;
  /** How long the load continues after the fault has ended. */
  readonly seconds: number;
  readonly outageMs: number;
}

type Driver = DriverProcess<BusyCommand, BusyReport>;

/** A span of time in Unix milliseconds, with the load in it. */
interface Period {
  readonly from: number;
  readonly to: number;
  readonly checksPerSecond: number;
  /** The CPU use of each primary that runs throughout, as a fraction of what it may use. */
  readonly cpuUse: ReadonlyMap<Redis, number>;
}

/** The periods of a run. `recovery` starts when the fault ends, and `afterwards` follows it. */
type Periods = Readonly<Record<'before' | 'outage' | 'recovery' | 'afterwards', Period>>;

const DRIVER_FILE = join(import.meta.dirname, 'busy-driver.ts');

/** Together, these two times are longer than the short window, so its logs have their full size. */
const WARM_UP_MS = 8_000;
const BEFORE_MS = 4_000;
/** Redis is expected to decide again within this time after a fault. */
const RECOVERY_MS = 5_000;

/** The late flood uses these units in the outage, after all processes have noticed the fault. */
const LATE_FLOOD = { units: 40, afterMs: 1_000 };
/** Fallbacks count as stray if they make up less than this fraction of a second's decisions. */
const STRAY_FRACTION = 0.1;

/** The library processes of one run. */
class Applications implements AsyncDisposable {
  readonly #drivers: readonly Driver[];
  readonly #coresOfRedis: number;

  constructor(store: Store, checkout: string, { processes, rate, cpu = 100 }: BusyPlan) {
    const keys = {
      steady: affectedKey(store, 'steady'),
      earlyFlood: affectedKey(store, 'early-flood'),
      lateFlood: affectedKey(store, 'late-flood'),
    };
    const settings: BusySettings = { checkout, redis: store.config, processes, rate, keys };
    this.#drivers = Array.from(
      { length: processes },
      () => new DriverProcess(DRIVER_FILE, settings),
    );
    this.#coresOfRedis = cpu / 100;
  }

  /** Sends each process the command for its index. */
  send(commandFor: (index: number) => BusyCommand): Promise<BusyReport[]> {
    return Promise.all(this.#drivers.map((driver, index) => driver.send(commandFor(index))));
  }

  /** Measures the load of the processes and of `primaries` while `work` runs. */
  async observe(primaries: readonly Redis[], work: () => Promise<unknown>): Promise<Period> {
    const from = Date.now();
    const cpuBefore = primaries.map((node) => ({ node, used: cpuMicroseconds(node.pid) }));
    const checksBefore = await this.#checks();
    await work();

    const checks = (await this.#checks()) - checksBefore;
    const to = Date.now();
    const available = (to - from) * 1_000 * this.#coresOfRedis;
    const cpuUse = new Map(
      cpuBefore.map(({ node, used }) => [node, (cpuMicroseconds(node.pid) - used) / available]),
    );
    return { from, to, checksPerSecond: Math.round((checks * 1_000) / (to - from)), cpuUse };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#drivers.map((driver) => driver[Symbol.asyncDispose]()));
  }

  async #checks(): Promise<number> {
    const reports = await this.send(() => ({ kind: 'report' }));
    return sum(reports.map(({ checks }) => checks));
  }
}

function affectedKey(store: Store, prefix: string): string {
  for (let number = 0; ; number++) {
    if (store.isAffected(`${prefix}-${number}`)) return `${prefix}-${number}`;
  }
}

/** Causes the fault and starts the floods. Resolves when it is time for the fault to end. */
async function playOutage(store: Store, applications: Applications, plan: BusyPlan): Promise<void> {
  await store.fail();
  const outageEnd = sleep(plan.outageMs);
  await applications.send(() => ({ kind: 'start-early-flood' }));
  await sleep(LATE_FLOOD.afterMs);
  await applications.send((index) => ({
    kind: 'prepare-late-flood',
    // These parts differ by at most one unit, and add up to the total.
    units: Math.floor((LATE_FLOOD.units + index) / plan.processes),
  }));
  await outageEnd;
}

async function play(store: Store, applications: Applications, plan: BusyPlan): Promise<Periods> {
  const { failingPrimary, healthyPrimaries: healthy } = store;
  progress('load before the fault');
  await applications.send((index) => ({ kind: 'start-load', hasSteadyClient: index === 0 }));
  await sleep(WARM_UP_MS);
  const before = await applications.observe([failingPrimary, ...healthy], () => sleep(BEFORE_MS));

  progress('outage');
  const outage = await applications.observe(healthy, () => playOutage(store, applications, plan));

  progress('recovery');
  const primaries = [await store.recover(), ...healthy];
  const recovery = await applications.observe(primaries, () => sleep(RECOVERY_MS));
  const remainingMs = plan.seconds * 1_000 - RECOVERY_MS;
  const afterwards = await applications.observe(primaries, () => sleep(remainingMs));
  return { before, outage, recovery, afterwards };
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

function deniedFraction(calls: readonly Call[], { from, to }: Pick<Period, 'from' | 'to'>): number {
  const inPeriod = calls.filter(({ sentAt }) => sentAt >= from && sentAt < to);
  return inPeriod.filter(({ isAllowed }) => !isAllowed).length / inPeriod.length;
}

/**
 * Counts the fallbacks of the probes that began and ended in a period. A probe that ends later may
 * have met the fault, and one that began earlier may have met the start of the processes.
 */
export function countFallbacksWithin(
  probes: readonly Call[],
  { from, to }: Pick<Period, 'from' | 'to'>,
): number {
  const within = probes.filter(({ sentAt, answeredAt }) => sentAt >= from && answeredAt < to);
  return within.filter(({ isAllowed }) => !isAllowed).length;
}

/** Describes the mean CPU use of the primaries in a period. */
function showCpuUse({ cpuUse }: Period, isChosen = (_node: Redis) => true): string {
  const fractions = [...cpuUse].filter(([node]) => isChosen(node)).map(([, fraction]) => fraction);
  return showPercent(sum(fractions) / fractions.length);
}

/** Describes the time from the end of the fault to the last fallback that is not a stray one. */
function showTimeUntilRedisDecides(probes: readonly Call[], periods: Periods): string {
  const { from } = periods.recovery;
  const { to } = periods.afterwards;
  const fallbackTimes = probes
    .filter(({ isAllowed }) => !isAllowed)
    .map(({ sentAt }) => sentAt)
    .filter((at) => deniedFraction(probes, { from: at - 1_000, to: at + 1 }) >= STRAY_FRACTION);
  const lastAt = Math.max(from, ...fallbackTimes);
  return lastAt > to - 1_000 ? `not within ${showSeconds(to - from)}` : showSeconds(lastAt - from);
}

/** Prints the percentage of fallbacks in each second after the fault, which shows relapses. */
function printTimeline(probes: readonly Call[], { recovery, afterwards }: Periods): void {
  const percentages: string[] = [];
  for (let from = recovery.from; from + 1_000 <= afterwards.to; from += 1_000) {
    percentages.push(showPercent(deniedFraction(probes, { from, to: from + 1_000 })));
  }
  progress(`fallbacks for the affected keys, by second: ${percentages.join(' ')}`);
}

function healthyPrimaryRows(store: Store, probes: readonly Call[], periods: Periods): Column {
  if (store.healthyPrimaries.length === 0) return {};

  const { before, outage, recovery, afterwards } = periods;
  const cpuIn = (period: Period): string =>
    showCpuUse(period, (node) => store.healthyPrimaries.includes(node));
  const ofHealthy = probes.filter(({ key }) => !store.isAffected(key));
  const fallbacksIn = (period: Period): string => showPercent(deniedFraction(ofHealthy, period));
  return {
    'healthy primaries: CPU use before': cpuIn(before),
    'healthy primaries: CPU use in the outage': cpuIn(outage),
    'healthy primaries: CPU use in the next 5 s': cpuIn(recovery),
    'their keys: fallbacks in the outage': fallbacksIn(outage),
    'their keys: fallbacks in the next 5 s': fallbacksIn(recovery),
    'their keys: fallbacks from 5 s after': fallbacksIn(afterwards),
  };
}

function columnOf(store: Store, reports: readonly BusyReport[], periods: Periods): Column {
  const { before, outage, afterwards } = periods;
  const probes = reports.flatMap((report) => report.probes);
  const affected = probes.filter(({ key }) => store.isAffected(key));
  const steadyCalls = reports.flatMap((report) => report.steadyCalls);
  printTimeline(affected, periods);
  return {
    'before: checks per second': before.checksPerSecond,
    'before: CPU use of Redis': showCpuUse(before),
    'before: fallbacks': showPercent(deniedFraction(probes, before)),
    'in the outage: checks per second': outage.checksPerSecond,
    'until Redis decides again': showTimeUntilRedisDecides(affected, periods),
    'from 5 s after: checks per second': afterwards.checksPerSecond,
    'from 5 s after: CPU use of Redis': showCpuUse(afterwards),
    'from 5 s after: fallbacks': showPercent(deniedFraction(probes, afterwards)),
    'from 5 s after: denied of a client at 80% of its limit': showPercent(
      deniedFraction(steadyCalls, afterwards),
    ),
    'flood at `100/1h` from the start of the outage: allowed': sum(
      reports.map(({ allowed }) => allowed.earlyFlood),
    ),
    'flood at `100/1h` after 40 requests in the outage: allowed': sum(
      reports.map(({ allowed }) => allowed.lateFlood),
    ),
    ...healthyPrimaryRows(store, probes, periods),
  };
}

/** Plays one fault of the store that `startStore` starts. */
export async function measureBusyRedis(
  startStore: () => Promise<Store>,
  checkout: string,
  plan: BusyPlan,
): Promise<Measurement> {
  // A control group can be removed only after its server has ended.
  using cpuLimits = new DisposableStack();
  await using store = await startStore();
  await using applications = new Applications(store, checkout, plan);
  await applications.send(() => ({ kind: 'connect' }));
  if (plan.cpu !== undefined) {
    for (const { pid } of store.nodes) cpuLimits.use(limitCpu(pid, plan.cpu));
  }

  const periods = await play(store, applications, plan);
  const reports = await applications.send(() => ({ kind: 'report' }));
  const probes = reports.flatMap((report) => report.probes);
  return {
    figures: columnOf(store, reports, periods),
    fallbacksBeforeFault: countFallbacksWithin(probes, periods.before),
  };
}
