/** The scenarios that send requests with wrk: denials, allowed requests, and resident memory. */
import type { Running } from '../contestant.ts';
import { residentMegabytes } from '../process.ts';
import type { Load, LoadResult } from '../run-load.ts';
import { runLoad } from '../run-load.ts';
import type { FloodScenario, Measure } from './scenario.ts';
import { cpuMicrosecondsOf, UNREACHED_LIMIT } from './scenario.ts';

const MANY_KEYS = 1_000;
const CONNECTIONS = 64;
const ROUND_SECONDS = 1;

/** Compilers optimize after a number of requests, so a warm-up takes longer on a busy machine. */
const WARM_UP_REQUESTS = 50_000;
const WARM_UP_SECONDS = 2;
const MAX_WARM_UPS = 8;

/** The lowest rate of nginx still admits one request per key and minute. */
const MAX_UNEXPECTED_SHARE = 0.03;
const MAX_FAILED_SHARE = 0.001;

const MEMORY_CONNECTIONS = 1_000;
const MEMORY_REQUESTS_PER_SECOND = 5_000;
const MEMORY_ROUND_SECONDS = 4;
/** At a fixed rate, `load.lua` waits this long for all connections before the first request. */
const CONNECT_SECONDS = 1;
const MEMORY_READING_INTERVAL_MS = 100;

type Outcome = 'allowed' | 'denied';

/** Returns a scenario in which each key has used up its limit of one request per hour. */
function denials(id: string, title: string, keys: number, accessLog: boolean): FloodScenario {
  return {
    id,
    title,
    rounds: 5,
    setting: { counters: 'local', limit: 1, tls: false, accessLog },
    prepare: (proxy, dir) => prepareCpuTime(proxy, loadOf(proxy, dir, keys), 'denied'),
  };
}

/** Returns a scenario that shows whether the defenses against floods slow other requests down. */
function allowed(id: string, title: string, accessLog: boolean): FloodScenario {
  return {
    id,
    title,
    // The differences are small, so they need more rounds to stand out from the noise.
    rounds: 9,
    setting: { counters: 'local', limit: UNREACHED_LIMIT, tls: false, accessLog },
    prepare: (proxy, dir) => prepareCpuTime(proxy, loadOf(proxy, dir, MANY_KEYS), 'allowed'),
  };
}

export const CPU_TIME_SCENARIOS: readonly FloodScenario[] = [
  denials('denials', 'Denials of one key, no log', 1, false),
  denials('denials-log', 'Denials of one key, default log', 1, true),
  denials('keys', 'Denials of 1,000 keys, no log', MANY_KEYS, false),
  denials('keys-log', 'Denials of 1,000 keys, default log', MANY_KEYS, true),
  allowed('allowed', 'Allowed requests, no log', false),
  allowed('allowed-log', 'Allowed requests, default log', true),
];

export const MEMORY_SCENARIO: FloodScenario = {
  id: 'memory',
  title: '5,000 requests/s over 1,000 connections',
  rounds: 3,
  setting: { counters: 'redis', limit: UNREACHED_LIMIT, tls: false, accessLog: false },
  prepare: prepareMemory,
};

/** Returns requests of `keys` clients in turn, as fast as the proxy responds. */
function loadOf(proxy: Running, dir: string, keys: number): Load {
  return {
    dir,
    urls: Array.from({ length: keys }, (_, key) => `${proxy.origin}/?client-${key}`),
    http2: false,
    connections: CONNECTIONS,
    rate: undefined,
  };
}

async function prepareCpuTime(proxy: Running, load: Load, outcome: Outcome): Promise<Measure> {
  await warmUp(load);

  return async () => {
    const microsBefore = cpuMicrosecondsOf(proxy);
    const result = await runLoad(load, ROUND_SECONDS);
    const micros = cpuMicrosecondsOf(proxy) - microsBefore;

    checkOutcome(result, outcome);
    return [{ name: 'CPU µs per request', value: micros / result.requests }];
  };
}

async function prepareMemory(proxy: Running, dir: string): Promise<Measure> {
  // At full speed, the heap grows in seconds to a size that takes much longer at the fixed rate.
  const fullSpeed = loadOf(proxy, dir, MANY_KEYS);
  await warmUp(fullSpeed);

  const load = { ...fullSpeed, connections: MEMORY_CONNECTIONS, rate: MEMORY_REQUESTS_PER_SECOND };
  return async () => {
    const readings: number[] = [];
    const read = (): void => void readings.push(residentMegabytes(proxy));
    const timer = setInterval(read, MEMORY_READING_INTERVAL_MS);
    const result = await runLoad(load, MEMORY_ROUND_SECONDS).finally(() => clearInterval(timer));

    checkOutcome(result, 'allowed');
    return [
      { name: 'resident memory in MB', value: Math.max(...readings) },
      { name: 'requests per second', value: result.requests / (result.seconds - CONNECT_SECONDS) },
    ];
  };
}

async function warmUp(load: Load): Promise<void> {
  let requests = 0;
  for (let i = 0; i < MAX_WARM_UPS && requests < WARM_UP_REQUESTS; i++) {
    requests += (await runLoad(load, WARM_UP_SECONDS)).requests;
  }
}

/** Throws unless nearly all requests had the outcome that the scenario is meant to measure. */
function checkOutcome({ requests, denied, failed }: LoadResult, outcome: Outcome): void {
  const unexpected = outcome === 'denied' ? requests - denied : denied;
  if (unexpected / requests > MAX_UNEXPECTED_SHARE || failed / requests > MAX_FAILED_SHARE) {
    throw new Error(`of ${requests} requests, ${denied} were denied and ${failed} failed`);
  }
}
