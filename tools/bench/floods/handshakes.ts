/** The scenario that measures established clients during a burst of TLS handshakes. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, get } from 'node:https';
import { finished } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import type { Running } from '../contestant.ts';
import { quantile } from '../quantile.ts';
import type { Burst } from './burst.ts';
import { BURST_SIZE, nowMs, TLS_PARAMETERS } from './burst.ts';
import type { Figure, FloodScenario } from './scenario.ts';
import { UNREACHED_LIMIT } from './scenario.ts';

const ESTABLISHED_CONNECTIONS = 50;
/** The established clients send 500 requests per second together. */
const REQUEST_INTERVAL_MS = 2;
const WARM_UP_REQUESTS = 2_000;

/** A request of an established client. */
interface Probe {
  readonly dueMs: number;
  /** The time from when the request was due, so that waiting for a free connection counts too. */
  readonly latencyMs: number;
}

export const HANDSHAKE_SCENARIO: FloodScenario = {
  id: 'handshakes',
  title: `${BURST_SIZE} TLS handshakes at once`,
  rounds: 7,
  setting: { counters: undefined, limit: UNREACHED_LIMIT, tls: true, accessLog: false },
  async prepare(proxy) {
    await measureBurst(proxy, WARM_UP_REQUESTS);
    return () => measureBurst(proxy, ESTABLISHED_CONNECTIONS);
  },
};

/** Establishes connections by sending `firstRequests`, and measures them during one burst. */
async function measureBurst({ origin }: Running, firstRequests: number): Promise<Figure[]> {
  const agent = new Agent({
    ...TLS_PARAMETERS,
    rejectUnauthorized: false,
    keepAlive: true,
    maxSockets: ESTABLISHED_CONNECTIONS,
    scheduling: 'fifo',
  });
  const send = (): Promise<void> => request(origin, agent);

  try {
    await Promise.all(Array.from({ length: firstRequests }, send));

    const bursting = burstInThread(Number(new URL(origin).port));
    const probes = await probeUntil(bursting, send);
    const { startMs, endMs } = await bursting;

    const latencies = probes
      .filter(({ dueMs }) => dueMs >= startMs && dueMs <= endMs)
      .map(({ latencyMs }) => latencyMs)
      .sort((a, b) => a - b);
    return [
      { name: 'p99 of established clients in ms', value: quantile(latencies, 0.99) },
      { name: 'handshakes per second', value: (BURST_SIZE * 1_000) / (endMs - startMs) },
    ];
  } finally {
    agent.destroy();
  }
}

async function burstInThread(port: number): Promise<Burst> {
  const thread = new Worker(new URL('./burst-thread.ts', import.meta.url), { workerData: port });
  try {
    const [burst] = await once(thread, 'message');
    return burst;
  } finally {
    await thread.terminate();
  }
}

/**
 * Sends requests at a fixed rate until `end` settles, whether or not earlier requests have been
 * answered. A client that waited for each response would record a long stall only once.
 */
async function probeUntil(end: Promise<unknown>, send: () => Promise<void>): Promise<Probe[]> {
  let hasEnded = false;
  const stop = (): void => {
    hasEnded = true;
  };
  end.then(stop, stop);

  const probes: Promise<Probe>[] = [];
  for (let dueMs = nowMs(); !hasEnded; dueMs += REQUEST_INTERVAL_MS) {
    while (nowMs() < dueMs) await sleep(1);

    const probe = send().then(() => ({ dueMs, latencyMs: nowMs() - dueMs }));
    probe.catch(stop);
    probes.push(probe);
  }
  return await Promise.all(probes);
}

/** Resolves when the whole response has arrived. Rejects unless its status is 200. */
async function request(origin: string, agent: Agent): Promise<void> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(origin, { agent }, resolve).on('error', reject);
  });
  await finished(response.resume());

  if (response.statusCode !== 200) {
    throw new Error(`an established client got the status ${response.statusCode}`);
  }
}
