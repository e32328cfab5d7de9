/** Starts all fleets, and plays the same schedule of clients and outages against each of them. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Reply } from '../../../test/support/clients/http.ts';
import { formatRequest, HttpConnection, request } from '../../../test/support/clients/http.ts';
import { createCertificates } from '../../../test/support/inputs/certificates.ts';
import type { Redis } from '../../../test/support/servers/redis.ts';
import { startRedis } from '../../../test/support/servers/redis.ts';
import type { Running, Setting } from '../contestant.ts';
import { startNginxUpstream } from '../contestants/nginx.ts';
import type { LimitsRun, Outcome } from './counts.ts';
import { countOutcomes } from './counts.ts';
import { FailoverCluster } from './failover-cluster.ts';
import type { Fleet } from './fleets.ts';
import { FLEETS, INSTANCES, LIMIT } from './fleets.ts';
import type { Client, Phase } from './schedule.ts';
import { FLEET_OFFSET_MS, MINUTE_MS, OUTAGE, PHASES, WARM_UP_REQUESTS } from './schedule.ts';

/** The instances of a fleet, with the Redis server that fails in an outage. */
interface RunningFleet extends Fleet {
  readonly redis: Redis;
  readonly ports: readonly number[];
}

interface FleetOnCluster extends RunningFleet {
  readonly cluster: FailoverCluster;
  /** For each client of the failover, an API key whose counter is on `redis`. */
  readonly apiKeys: readonly string[];
}

/** A fleet runs twice: with one Redis server, and with a Redis Cluster unless it ignores Redis. */
interface Deployments {
  readonly onServer: RunningFleet;
  readonly onCluster: FleetOnCluster | undefined;
}

/** Starts the instances of a fleet, and returns their ports. */
type StartInstances = (redis: Pick<Setting, 'redisPort' | 'clusterPorts'>) => Promise<number[]>;

/** Returns the results of all fleets, after five to six minutes. */
export async function measureFleets(): Promise<Pick<LimitsRun, 'fleets' | 'takeoversMs'>> {
  await using cleanup = new AsyncDisposableStack();
  const fleets = await startFleets(cleanup);

  // Fixed windows follow the clock, so the schedule counts from the start of a minute.
  const timesMs = Object.values<Phase>(PHASES).flatMap(({ startMs, clients }) =>
    clients.flatMap((client) => client.timesMs.map((ms) => startMs + ms)),
  );
  const firstMs = Math.min(...timesMs);
  const minute = Math.ceil((Date.now() - firstMs) / MINUTE_MS) * MINUTE_MS;
  const waitSeconds = Math.round((minute + firstMs - Date.now()) / 1_000);
  process.stderr.write(`The clients start in ${waitSeconds} seconds, and run for 256 seconds.\n`);

  const results = await Promise.all(
    fleets.map((fleet, position) => measureFleet(fleet, minute + position * FLEET_OFFSET_MS)),
  );
  return {
    fleets: Object.fromEntries(results.map(({ title, counts }) => [title, counts])),
    takeoversMs: results.flatMap(({ takeoverMs }) => takeoverMs ?? []),
  };
}

/** Plays all phases. `origin` is the time 0 of the fleet's schedule. */
async function measureFleet({ onServer, onCluster }: Deployments, origin: number) {
  const crashAt = origin + PHASES.failover.startMs + OUTAGE.startMs;
  const [healthy, crash, hang, failover, takeoverMs] = await Promise.all([
    play(onServer, PHASES.healthy, origin),
    play(onServer, PHASES.crash, origin),
    play(onServer, PHASES.hang, origin),
    onCluster && play(onCluster, PHASES.failover, origin, onCluster.apiKeys),
    onCluster && sleepUntil(crashAt).then(() => onCluster.cluster.timeTakeover()),
  ]);
  // The crash has all clients of the failover, so a fleet that ignores Redis needs no failover.
  const counts = countOutcomes({ healthy, failover: failover ?? crash, crash, hang });
  return { title: onServer.title, counts, takeoverMs };
}

async function startFleets(cleanup: AsyncDisposableStack): Promise<Deployments[]> {
  const root = mkdtempSync(join(tmpdir(), 'sluice-bench-'));
  cleanup.defer(() => rmSync(root, { recursive: true, force: true }));
  const createDir = () => mkdtempSync(join(root, 'server-'));
  const stop = (server: Running) => server.stop();
  const certificate = cleanup.adopt(await createCertificates(), (files) => files.remove());
  const upstream = cleanup.adopt(await startNginxUpstream(createDir()), stop);
  // The instances stop together, because each copy of Envoy's service takes three seconds to stop.
  const instances: Running[] = [];
  cleanup.defer(async () => {
    await Promise.all(instances.map(stop));
  });

  const fleets: Deployments[] = [];
  for (const fleet of Object.values<Fleet>(FLEETS)) {
    process.stderr.write(`Starting ${fleet.title}\n`);
    const startInstances: StartInstances = async (redis) => {
      const ports: number[] = [];
      while (ports.length < INSTANCES) {
        const instance = await fleet.start({
          dir: createDir(),
          upstream,
          certificate,
          ...redis,
          counters: 'redis',
          limit: LIMIT,
          windowSeconds: 60,
          http2: false,
          tls: false,
        });
        instances.push(instance);
        ports.push(instance.port);
      }
      await warmUp(ports);
      return ports;
    };

    const redis = cleanup.use(await startRedis());
    const onServer = { ...fleet, redis, ports: await startInstances({ redisPort: redis.port }) };
    const cluster = fleet.ignoresRedis ? undefined : cleanup.use(await FailoverCluster.start());
    const onCluster = cluster && (await startOnCluster(fleet, cluster, startInstances));
    fleets.push({ onServer, onCluster });
  }
  return fleets;
}

async function startOnCluster(
  fleet: Fleet,
  cluster: FailoverCluster,
  startInstances: StartInstances,
): Promise<FleetOnCluster> {
  const redis = cluster.primary;
  const ports = await startInstances({ redisPort: redis.port, clusterPorts: cluster.ports });
  const apiKeys: string[] = [];
  // These requests leave the window before the crash, which comes at least a minute later.
  for (const name of nameClients(PHASES.failover)) {
    apiKeys.push(await cluster.findApiKey(name, (apiKey) => send(ports, 0, apiKey)));
  }
  return { ...fleet, redis, ports, cluster, apiKeys };
}

/** Opens the connections behind each instance, so that no measured request waits for that. */
async function warmUp(ports: readonly number[]): Promise<void> {
  for (let i = 0; i < WARM_UP_REQUESTS; i++) await send(ports, i, `warm-up-${i}`);
}

function nameClients({ startMs, clients }: Phase): string[] {
  return clients.map((_, i) => `client-${startMs}-${i}`);
}

/** Runs the clients and the outage of a phase. By default, a client's name is its API key. */
async function play(
  fleet: RunningFleet,
  phase: Phase,
  origin: number,
  apiKeys: readonly string[] = nameClients(phase),
): Promise<Outcome[]> {
  const start = origin + phase.startMs;
  const interruptRedis = async (): Promise<void> => {
    if (phase.outage === undefined) return;
    await sleepUntil(start + OUTAGE.startMs);
    await phase.outage.begin(fleet.redis);
    await sleepUntil(start + OUTAGE.endMs);
    await phase.outage.end(fleet.redis);
  };
  const clients = phase.clients.map((client, i) =>
    runClient(fleet, client, apiKeys[i] ?? assert.fail('a client lacks an API key'), start),
  );
  const [outcomes] = await Promise.all([Promise.all(clients), interruptRedis()]);
  return outcomes.flat();
}

/**
 * Sends each request at its planned time. Only a client with one connection waits for the previous
 * response.
 */
async function runClient(fleet: RunningFleet, client: Client, key: string, start: number) {
  const sendTimed = async (plannedMs: number, exchange: () => Promise<Reply>): Promise<Outcome> => {
    const sentMs = Date.now() - start;
    const reply = await exchange();
    const times = { plannedMs, sentMs, answeredMs: Date.now() - start };
    return {
      client: client.kind,
      ...times,
      status: reply.status,
      isDecided: isDecided(fleet, reply),
    };
  };

  await using cleanup = new AsyncDisposableStack();
  let connection: HttpConnection | undefined;
  const sendOnConnection = async (port: number): Promise<Reply> => {
    connection ??= cleanup.use(await HttpConnection.open(port));
    connection.write(formatRequest({ port, headers: { 'x-api-key': key } }));
    return await connection.readReply();
  };

  const outcomes: Promise<Outcome>[] = [];
  for (const [i, plannedMs] of client.timesMs.entries()) {
    const instance = client.instance ?? client.instanceOf?.(i) ?? i;
    await sleepUntil(start + plannedMs);
    if (client.hasOneConnection) await outcomes.at(-1);
    const outcome = sendTimed(plannedMs, () =>
      client.hasOneConnection
        ? sendOnConnection(portOf(fleet.ports, instance))
        : send(fleet.ports, instance, key),
    );
    // An unhandled rejection would end the process, and hide the error that has stopped the fleet.
    outcome.catch(() => undefined);
    outcomes.push(outcome);
  }
  return await Promise.all(outcomes);
}

function send(ports: readonly number[], instance: number, key: string): Promise<Reply> {
  return request({ port: portOf(ports, instance), headers: { 'x-api-key': key } });
}

function portOf(ports: readonly number[], instance: number): number {
  return ports[instance % INSTANCES] ?? assert.fail('the fleet lacks an instance');
}

function isDecided({ decisionHeader }: Fleet, { status, header }: Reply): boolean {
  const hasFailedOpen = decisionHeader !== undefined && header(decisionHeader) === undefined;
  return status === 429 || (status === 200 && !hasFailedOpen);
}

/** Sets no timer for a time that has passed, so that a client can catch up after a delay. */
async function sleepUntil(time: number): Promise<void> {
  const delayMs = time - Date.now();
  if (delayMs > 0) await sleep(delayMs);
}
