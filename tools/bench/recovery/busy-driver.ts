/**
 * One application process of `busy-redis.ts`, which checks keys with the library.
 *
 * The library does not report whether a fallback has made a decision, so probes find that out. A
 * probe asks a `concurrency` limit that is never reached, and that has `onFailure: deny`. Such a
 * limit follows its policy in the same phases of a recovery as the other limits, and after the same
 * timeouts. A probe is therefore denied if a fallback would have decided another check instead.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { importLibrary, LIMIT, limitOptions, WINDOW_MS } from './instances.ts';
import type { BusyCommand, BusyReport, BusySettings, Call } from './messages.ts';

const BUSY_KEYS = 2_000;
/** These rates are those of all processes together. */
const PER_SECOND = { probes: 100, flood: 500 };
/** The steady client uses 80% of its limit. */
const STEADY_PER_SECOND = (0.8 * LIMIT * 1_000) / WINDOW_MS.short;

const MIN_TICK_MS = 2;
/** After a pause of the process, only the calls of this time are made up for. */
const MAX_BACKLOG_MS = 100;
/** The late flood asks this often whether Redis decides again. */
const LATE_FLOOD_POLL_MS = 5;

const { checkout, redis, processes, rate, keys }: BusySettings = JSON.parse(process.argv[2] ?? '');
const createLimiter = await importLibrary(checkout);
const short = createLimiter(redis, limitOptions('short'));
const hourly = createLimiter(redis, limitOptions('hourly'));
const probeLimit = createLimiter(redis, {
  name: 'probe',
  algorithm: 'concurrency',
  max: 10_000,
  onFailure: 'deny',
});

let checks = 0;
const probes: Call[] = [];
const steadyCalls: Call[] = [];
const allowed = { earlyFlood: 0, lateFlood: 0 };

/** Starts `call` at a constant rate until the process ends, without waiting for its results. */
function repeat(perSecond: number, call: () => Promise<unknown>): void {
  const intervalMs = 1_000 / perSecond;
  // The processes start together, but their calls must not coincide.
  let dueAt = performance.now() + Math.random() * intervalMs;
  const tick = (): void => {
    const now = performance.now();
    for (dueAt = Math.max(dueAt, now - MAX_BACKLOG_MS); dueAt <= now; dueAt += intervalMs) {
      void call();
    }
    setTimeout(tick, Math.max(MIN_TICK_MS, dueAt - now));
  };
  tick();
}

function randomKey(): string {
  return `key-${Math.floor(Math.random() * BUSY_KEYS)}`;
}

async function checkBusyKey(): Promise<void> {
  await short.take(randomKey());
  checks += 1;
}

async function checkSteadyClient(): Promise<void> {
  const sentAt = Date.now();
  const decision = await short.take(keys.steady);
  steadyCalls.push({
    key: keys.steady,
    sentAt,
    answeredAt: Date.now(),
    isAllowed: decision.allowed,
  });
}

async function checkFlood(flood: keyof typeof allowed): Promise<void> {
  const decision = await hourly.take(keys[flood]);
  if (decision.allowed) allowed[flood] += 1;
}

async function probe(key: string): Promise<Call> {
  const sentAt = Date.now();
  const reservation = await probeLimit.reserve(key);
  reservation.settle();
  return { key, sentAt, answeredAt: Date.now(), isAllowed: reservation.allowed };
}

function startFlood(flood: keyof typeof allowed): void {
  repeat(PER_SECOND.flood / processes, () => checkFlood(flood));
}

async function floodAfterOutage(unitsInOutage: number): Promise<void> {
  await Promise.all(Array.from({ length: unitsInOutage }, () => checkFlood('lateFlood')));
  while (!(await probe(keys.lateFlood)).isAllowed) await sleep(LATE_FLOOD_POLL_MS);
  startFlood('lateFlood');
}

async function execute(command: BusyCommand): Promise<void> {
  switch (command.kind) {
    case 'connect':
      await short.take('connect');
      return;
    case 'start-load':
      repeat(rate / processes, checkBusyKey);
      repeat(PER_SECOND.probes / processes, async () => probes.push(await probe(randomKey())));
      if (command.hasSteadyClient) repeat(STEADY_PER_SECOND, checkSteadyClient);
      return;
    case 'start-early-flood':
      startFlood('earlyFlood');
      return;
    case 'prepare-late-flood':
      void floodAfterOutage(command.units);
      return;
    case 'report':
      return;
  }
}

process.on('disconnect', () => process.exit());
process.on('message', async (command: BusyCommand) => {
  await execute(command);
  process.send?.({ checks, probes, steadyCalls, allowed } satisfies BusyReport);
});
