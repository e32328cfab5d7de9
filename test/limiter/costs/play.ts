/** Plays a history against real instances that share a Redis, and reads what they have charged. */
import assert from 'node:assert/strict';
import { createHash, randomUUID } from 'node:crypto';
import { request as httpRequest } from 'node:http';
import { request } from '../../support/clients/http.ts';
import { LLM_FORMATS } from '../../support/inputs/llm-formats.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import type { Call, CallHistory, Ending } from './history.ts';
import { INSTANCES } from './history.ts';
import type { Provider, Work } from './provider.ts';
import { CALL_HEADER, LAST_WORD, startProvider } from './provider.ts';

export interface CallResult {
  readonly call: Call;
  /** It is undefined if the client has left before the response. */
  readonly status: number | undefined;
  /** It is undefined if Sluice has not forwarded the request. */
  readonly work: Work | undefined;
  /** Whether its instance has shut down during the round of the call. */
  readonly hasSeenRestart: boolean;
}

/** What Sluice has counted for one key. */
export interface Bill {
  readonly units: number;
  readonly estimatedUnits: number;
  readonly estimatedRequests: number;
  /** The units that the counter of the limit holds. */
  readonly charged: number;
}

export interface Result {
  readonly calls: readonly CallResult[];
  readonly bills: ReadonlyMap<string, Bill>;
}

/** The client of a call that is in progress. */
interface Client {
  /** Resolves when the call has ended, or waits for the client or the upstream to go on. */
  readonly paused: Promise<void>;
  /** Resolves with the status when the connection has closed. */
  readonly closed: Promise<number | undefined>;
  /** Closes the connection if the call ends with a disconnect. */
  leave(): void;
}

/** Only the calls that must time out have short timeouts, so that load cannot affect others. */
const TIMEOUTS = {
  // This time includes connecting. The upstream shares the event loop with all instances, which a
  // round keeps busy, and a call that times out before it is sent has nothing to charge.
  'header-timeout': { timeout: '1s' },
  'body-timeout': { bodyTimeout: '100ms' },
  'disconnect-without-usage': { abandonTimeout: '2s' },
} as const satisfies Partial<Record<Ending, object>>;

/**
 * Plays a history with empty counters. The bills come from a new instance after all others have
 * shut down, so they lack whatever a graceful shutdown loses.
 *
 * @param limit - the settings of the only limit, with a monthly rate and without `key`
 */
export async function play(history: CallHistory, limit: object, redis: Redis): Promise<Result> {
  await using provider = await startProvider();
  await using started = new AsyncDisposableStack();
  const config = configOf(limit, provider, redis);
  const start = async (): Promise<RunningApp> => started.use(await startInProcess(config));

  const instances = await Promise.all(Array.from({ length: INSTANCES }, start));
  const shutdowns: Promise<void>[] = [];
  const ended: Omit<CallResult, 'work'>[] = [];
  for (const { calls, restart } of history) {
    const replacement = restart === undefined ? undefined : await start();
    const resumed = Promise.withResolvers<void>();
    const clients = calls.map((call) =>
      send(call, instanceAt(instances, call.instance), provider, resumed.promise),
    );
    await Promise.all(clients.map((client) => client.paused));

    for (const client of clients) client.leave();
    await Promise.all(instances.map(noticeDisconnects));

    if (restart !== undefined && replacement !== undefined) {
      const leaving = instanceAt(instances, restart);
      shutdowns.push(leaving.stop());
      instances[restart] = replacement;
      await noticeDisconnects(replacement);
    }
    resumed.resolve();

    const statuses = await Promise.all(clients.map((client) => client.closed));
    for (const [index, call] of calls.entries())
      ended.push({ call, status: statuses[index], hasSeenRestart: call.instance === restart });
  }
  await Promise.all([...shutdowns, ...instances.map((instance) => instance.stop())]);

  const keys = new Set(ended.map(({ call }) => call.key));
  return {
    calls: ended.map((result) => ({ ...result, work: provider.work.get(result.call.id) })),
    bills: await readBills(await start(), keys),
  };
}

function configOf(limit: object, provider: Provider, redis: Redis): object {
  const servers = [provider.url];
  const limits = ['llm'];
  const timeouts = Object.entries(TIMEOUTS);
  return {
    redis: { url: redis.url, timeout: PATIENCE, keyPrefix: randomUUID() },
    upstreams: {
      patient: { servers, abandonTimeout: PATIENCE },
      ...Object.fromEntries(timeouts.map(([name, timeout]) => [name, { servers, ...timeout }])),
    },
    routes: [
      ...timeouts.map(([name]) => ({
        match: { path: `/${name}/*` },
        replacePrefix: '/',
        upstream: name,
        limits,
      })),
      { upstream: 'patient', limits },
    ],
    limits: { llm: { key: 'header:x-api-key', calendar: MID_MONTH, ...limit } },
  };
}

function instanceAt(instances: readonly RunningApp[], index: number): RunningApp {
  const instance = instances[index];
  assert.ok(instance !== undefined);
  return instance;
}

/** An instance that has responded on a new connection has also seen earlier ones close. */
async function noticeDisconnects({ adminPort }: RunningApp): Promise<void> {
  await request({ port: adminPort, path: '/readyz' });
}

function send(call: Call, app: RunningApp, provider: Provider, resumed: Promise<void>): Client {
  const paused = Promise.withResolvers<void>();
  const closed = Promise.withResolvers<number | undefined>();
  const isLeaving = call.ending.startsWith('disconnect');
  const waitsForLastWord = isLeaving && call.isStream;
  provider.expect({
    call,
    resumed,
    onArrival: () => {
      if (!waitsForLastWord) paused.resolve();
    },
  });

  const prefix = call.ending in TIMEOUTS ? `/${call.ending}` : '';
  const sent = httpRequest(app.url + prefix + LLM_FORMATS[call.endpoint].path(call.isStream), {
    method: 'POST',
    agent: false,
    headers: { 'content-type': 'application/json', 'x-api-key': call.key, [CALL_HEADER]: call.id },
  });
  let status: number | undefined;
  sent.on('response', (response) => {
    status = response.statusCode;
    let text = '';
    response.on('data', (chunk: Buffer) => {
      text += chunk.toString('latin1');
      if (text.includes(LAST_WORD)) paused.resolve();
    });
  });
  // Broken connections are a part of the history.
  sent.on('error', () => undefined);
  sent.on('close', () => {
    paused.resolve();
    closed.resolve(status);
  });
  sent.end(call.body);

  return {
    paused: paused.promise,
    closed: closed.promise,
    leave: () => {
      if (isLeaving) sent.destroy();
    },
  };
}

async function readBills(
  { adminPort }: RunningApp,
  keys: Iterable<string>,
): Promise<ReadonlyMap<string, Bill>> {
  const get = async (path: string): Promise<unknown> => {
    const reply = await request({ port: adminPort, path: `/v1/limits/llm/${path}` });
    assert.equal(reply.status, 200, reply.text());
    return reply.json();
  };
  const { usage } = (await get('usage')) as { usage: (Omit<Bill, 'charged'> & { key: string })[] };

  const bills = new Map<string, Bill>();
  for (const key of keys) {
    const row = usage.find((each) => each.key === keyIdOf(key));
    const { counters } = (await get(`keys/${key}`)) as {
      counters: [{ limit: number; remaining: number }];
    };
    // A key without a charge has no row.
    const { units = 0, estimatedUnits = 0, estimatedRequests = 0 } = row ?? {};
    const charged = counters[0].limit - counters[0].remaining;
    bills.set(key, { units, estimatedUnits, estimatedRequests, charged });
  }
  return bills;
}

/** Invoices name a credential by the first 16 bytes of its hash. */
function keyIdOf(key: string): string {
  return `sha256=${createHash('sha256').update(key).digest().toString('base64url', 0, 16)}`;
}
