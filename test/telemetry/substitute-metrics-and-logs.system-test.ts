/** What operators see while a primary of a Redis Cluster is down, and substitutes decide. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { runInProcess } from '../support/instances/command.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { metric } from '../support/instances/metrics.ts';
import type { Redis } from '../support/servers/redis.ts';
import type { RedisCluster } from '../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../support/servers/redis-cluster.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const WORKERS = 2;
const QUOTA = 30;
const BEFORE_OUTAGE = 2;
const DURING_OUTAGE = 20;
const TOTAL = BEFORE_OUTAGE + DURING_OUTAGE;
/** This client's counter is not on the shard that stores usage. */
const CLIENT = 'acme';

const FALLBACKS = /^sluice_fallback_decisions_total\{limit="monthly",policy="local"\}/;
const SUBSTITUTES = /^sluice_substitute_decisions_total\{limit="monthly"\}/;

function configFor({ nodes }: RedisCluster) {
  return {
    redis: { cluster: nodes.map(({ url }) => url), timeout: PATIENCE },
    routes: [{ respond: { body: 'ok' }, limits: ['monthly'] }],
    limits: { monthly: { key: 'header:x-tenant', rate: `${QUOTA}/1mo` } },
  };
}

async function sendAllowed({ port }: Gateway, count: number): Promise<void> {
  for (let i = 0; i < count; i++) {
    const { status } = await request({ port, headers: { 'x-tenant': CLIENT } });
    assert.equal(status, 200);
  }
}

/**
 * A worker that believes that it is alone uses no substitutes. It learns of the others with its
 * next heartbeat, which renews its registration. The metrics show the supervisor's count only.
 */
async function untilWorkersKnowEachOther(cluster: RedisCluster): Promise<void> {
  const key = 'sluice:{fleet}:processes';
  const node = await cluster.primaryOf(key);
  const workers = await eventually('all workers are registered', async () => {
    const names = (await node.cli('ZRANGE', key, '0', '-1')).split('\n');
    return names.length === WORKERS && names;
  });
  const renewals = workers.map(async (worker) => {
    const expiry = () => node.cli('ZSCORE', key, worker);
    const before = await expiry();
    await eventually('the next heartbeat', async () => (await expiry()) !== before);
  });
  await Promise.all(renewals);
}

/** Returns the primary that has the only counter of the cluster. */
async function primaryOfCounter({ nodes }: RedisCluster): Promise<Redis> {
  const keys = await Promise.all(nodes.map((node) => node.cli('KEYS', 'sluice:c:*')));
  return nodes.find((_, i) => keys[i] !== '') ?? assert.fail('no primary has a counter');
}

function untilMetric({ adminUrl }: Gateway, series: RegExp, expected: number): Promise<unknown> {
  return eventually(`${series} is ${expected}`, async () => {
    assert.equal(await metric(adminUrl, series), expected);
    return true;
  });
}

function run({ adminPort }: Gateway, command: readonly string[]) {
  return runInProcess([...command, '--admin', `127.0.0.1:${adminPort}`]);
}

/** Repeats a command until its output matches, and returns that result. */
function untilOutput(gateway: Gateway, command: readonly string[], pattern: RegExp) {
  return eventually(`sluice ${command.join(' ')} prints ${pattern}`, async () => {
    const result = await run(gateway, command);
    assert.match(result.stdout, pattern);
    return result;
  });
}

/** Waits until the usage list has only the client, with all its requests. */
function untilBilledOnce({ adminUrl }: Gateway): Promise<unknown> {
  return eventually('each request is billed once', async () => {
    const response = await fetch(`${adminUrl}/v1/limits/monthly/usage`);
    const { usage } = (await response.json()) as { usage: { units: number }[] };
    const billed = usage.map(({ units }) => units);
    assert.deepEqual(billed, [TOTAL]);
    return true;
  });
}

/** Waits until the top keys have only the client, with all its requests. */
function untilRankedOnce({ adminUrl }: Gateway): Promise<unknown> {
  return eventually('each request is in the top keys once', async () => {
    const response = await fetch(`${adminUrl}/v1/top?limit=monthly`);
    const { requested } = (await response.json()) as { requested: { count: number }[] };
    const counts = requested.map(({ count }) => count);
    assert.deepEqual(counts, [TOTAL]);
    return true;
  });
}

describe('while substitutes decide', () => {
  it('operators see the outage and the substitutes, and each request counts once', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    await using gateway = await startAsChildProcess({
      config: { ...configFor(cluster), workers: WORKERS },
    });
    await untilWorkersKnowEachOther(cluster);
    await sendAllowed(gateway, BEFORE_OUTAGE);
    await untilMetric(gateway, /^sluice_decisions_total\{limit="monthly"/, BEFORE_OUTAGE);
    assert.equal(await metric(gateway.adminUrl, SUBSTITUTES), 0);

    const primary = await primaryOfCounter(cluster);
    assert.notEqual(primary, await cluster.primaryOf('{fleet}'), 'usage is on another shard');
    await primary.cli('SAVE');
    await primary.kill9();
    // The alert SluiceCircuitOpen reads this metric.
    await untilMetric(gateway, /^sluice_store_node_up\{/, cluster.nodes.length - 1);
    await sendAllowed(gateway, DURING_OUTAGE);

    await untilMetric(gateway, SUBSTITUTES, DURING_OUTAGE);
    // The alert SluiceFallbackDecisions reads this metric.
    await untilMetric(gateway, FALLBACKS, DURING_OUTAGE);

    const decisions = /last minute: [\d.]*[1-9][\d.]*\/s by substitutes, 0\/s by this instance/;
    const { code, stdout } = await untilOutput(gateway, ['status'], decisions);
    assert.equal(code, 1);
    assert.match(stdout, /^⚠ 1 of 3 Redis shards is unreachable$/m);
    assert.match(stdout, /^ {2}monthly: a substitute counter on another shard decides/m);
    await untilRankedOnce(gateway);
    await untilBilledOnce(gateway);

    const inOutage = await run(gateway, ['quota', CLIENT]);
    assert.match(inOutage.stdout, /^warning: the stored counters of monthly do not decide .*\n$/);
    assert.match(inOutage.stderr, /the store of monthly is unreachable/);

    await primary.restart();
    const left = new RegExp(`^monthly: ${QUOTA - TOTAL} of ${QUOTA}`, 'm');
    const quota = await untilOutput(gateway, ['quota', CLIENT], left);
    assert.equal(quota.stdout.match(/ left /g)?.length, 1, quota.stdout);
    await untilBilledOnce(gateway);
  });
});
