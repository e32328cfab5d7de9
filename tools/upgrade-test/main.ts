/**
 * Replaces a fleet of an earlier version by this version under load, and then rolls it back: on
 * one Redis, on a Redis Cluster, and as peers.
 *
 * Before the first replacement and after each one, every instance writes new state, and every
 * instance must know all state so far. So each version reads what the other one has written, both
 * next to it and after it has stopped. The test uses only the public interfaces of both versions.
 *
 * Peers with different message formats cannot form one fleet. The test then checks that a rolling
 * upgrade stalls without a loss, and takes the steps of the changelog instead.
 *
 * In a fleet, the running instances can make up for stored data that does not open. The
 * earlier version therefore also starts alone, on a sample that this version has written.
 */
import assert from 'node:assert/strict';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { program } from 'commander';
import type { SearchResult } from '../../src/accounts/search/search-schema.ts';
import { request } from '../../test/support/clients/http.ts';
import type { Gateway } from '../../test/support/instances/gateway-process.ts';
import { FROM_SOURCES } from '../../test/support/instances/gateway-process.ts';
import { installServers } from '../../test/support/servers/install-servers.ts';
import { REDIS_SERVER } from '../../test/support/servers/redis.ts';
import {
  CHECKS,
  checkPart,
  partsOf,
  writeSample,
} from '../../test/support/stored-samples/samples.ts';
import { MID_MONTH } from '../../test/support/time/endless-window.ts';
import { eventually } from '../../test/support/time/eventually.ts';
import {
  contentsKnownTo,
  hasSameBackupFormat,
  hasSameMessageFormat,
  isCommit,
  unpackVersion,
} from './earlier-version.ts';
import type { Program } from './fleet.ts';
import { callAdmin, FLEET_SIZE, Fleet } from './fleet.ts';

const QUOTA = 10;
const PRO_QUOTA = 1_000_000;
/** The clients that send requests during the replacements. Each has one request in progress. */
const BUSY_KEYS = Array.from({ length: 8 }, (_, index) => `busy-${index}`);
const BUSY_PAUSE_MS = 100;
/**
 * Any restart of a peer moves partitions twice, at its stop and at its start, and can miscount the
 * request that a client has in progress then. Redis, idle clients and usage get no such allowance.
 */
const MISCOUNTED_PER_RESTART = { redis: 0, cluster: 0, peers: 2 };

/** Asserts that an instance knows something that was written earlier. */
type Expectation = (instance: Gateway) => Promise<void>;
/** Writes state through `writer`, for API keys that contain `name`. */
type Write = (fleet: Fleet, writer: Gateway, name: string) => Promise<Expectation>;

interface Scenario {
  readonly name: string;
  /** The limit `quota`, which applies to all requests. */
  readonly limit: object;
  readonly writes: readonly Write[];
}

const QUOTAS: Scenario = {
  name: 'counters, customers and blocks',
  limit: {
    key: 'header:x-api-key',
    rate: `${QUOTA}/1mo`,
    plans: { pro: { rate: `${PRO_QUOTA}/1mo` } },
    calendar: MID_MONTH,
  },
  writes: [writeCounter, writeReset, writeCustomer, writeBlock],
};

/** Bans have a fleet of their own, so that a version without them still plays `QUOTAS`. */
const BANS: Scenario = {
  name: 'bans',
  limit: { ...QUOTAS.limit, ban: '1h' },
  writes: [writeBan],
};

/** Only Redis keeps the history of denials. */
const DENIALS: Scenario = { name: 'denials', limit: QUOTAS.limit, writes: [writeDenial] };

const SCENARIOS = { redis: [QUOTAS, BANS, DENIALS], cluster: [QUOTAS], peers: [QUOTAS, BANS] };

interface KeyState {
  readonly counters: readonly { readonly limit: number; readonly remaining: number }[];
  readonly bannedMs?: number;
}

function readKey(instance: Gateway, apiKey: string): Promise<KeyState> {
  return callAdmin(instance, 'GET', `/v1/limits/quota/keys/${apiKey}`);
}

async function usedUnits(instance: Gateway, apiKey: string): Promise<number> {
  const [counter] = (await readKey(instance, apiKey)).counters;
  assert.ok(counter);
  return counter.limit - counter.remaining;
}

async function spend(fleet: Fleet, writer: Gateway, apiKey: string, units: number): Promise<void> {
  for (let unit = 0; unit < units; unit++) assert.equal(await fleet.send(apiKey, writer), 200);
}

function expectUsed(apiKey: string, units: number): Expectation {
  return async (instance) => {
    const used = await usedUnits(instance, apiKey);
    assert.equal(used, units, `${apiKey} has used ${units} units, but its counter has ${used}`);
  };
}

async function writeCounter(fleet: Fleet, writer: Gateway, name: string): Promise<Expectation> {
  await spend(fleet, writer, `idle-${name}`, 3);
  return expectUsed(`idle-${name}`, 3);
}

/** The count from before a reset must not return. */
async function writeReset(fleet: Fleet, writer: Gateway, name: string): Promise<Expectation> {
  const apiKey = `reset-${name}`;
  await spend(fleet, writer, apiKey, 3);
  await callAdmin(writer, 'DELETE', `/v1/limits/quota/keys/${apiKey}`);
  await spend(fleet, writer, apiKey, 1);
  return expectUsed(apiKey, 1);
}

async function writeCustomer(_fleet: Fleet, writer: Gateway, name: string): Promise<Expectation> {
  const apiKey = `customer-${name}`;
  await callAdmin(writer, 'PUT', `/v1/customers/${apiKey}`, { plan: 'pro' });
  return async (instance) => {
    const [counter] = (await readKey(instance, apiKey)).counters;
    assert.equal(counter?.limit, PRO_QUOTA, `${apiKey} does not have its plan`);
  };
}

async function writeBlock(fleet: Fleet, writer: Gateway, name: string): Promise<Expectation> {
  const apiKey = `blocked-${name}`;
  await callAdmin(writer, 'PUT', `/v1/blocked/header:x-api-key=${apiKey}`, { reason: 'test' });
  return async (instance) => {
    assert.equal(await fleet.send(apiKey, instance), 403, `${apiKey} is not blocked`);
  };
}

/** The expectation sends no request, because another denial would start the ban again. */
async function writeBan(fleet: Fleet, writer: Gateway, name: string): Promise<Expectation> {
  const apiKey = `banned-${name}`;
  await spend(fleet, writer, apiKey, QUOTA);
  assert.equal(await fleet.send(apiKey, writer), 429);
  return async (instance) => {
    const { bannedMs = 0 } = await readKey(instance, apiKey);
    assert.ok(bannedMs > 0, `${apiKey} is not banned`);
  };
}

async function writeDenial(fleet: Fleet, writer: Gateway, name: string): Promise<Expectation> {
  const apiKey = `denied-${name}`;
  await callAdmin(writer, 'PUT', `/v1/customers/${apiKey}`, {});
  await spend(fleet, writer, apiKey, QUOTA);
  assert.equal(await fleet.send(apiKey, writer), 429);
  return async (instance) => {
    const found = await callAdmin<SearchResult>(instance, 'POST', '/v1/search', { text: apiKey });
    assert.equal(found.matches[0]?.denials?.[0]?.count, 1, `${apiKey} has lost its denial`);
  };
}

/** Waits until every instance meets all expectations. */
async function expectEverywhere(
  fleet: Fleet,
  condition: string,
  expectations: readonly Expectation[],
): Promise<void> {
  const meetsAll = async (instance: Gateway): Promise<void> => {
    for (const expectation of expectations) await expectation(instance);
  };
  await eventually(condition, () => Promise.all(fleet.instances.map(meetsAll)), { every: 200 });
}

/** Runs `action` while the busy clients send requests, all of which must be allowed. */
async function underLoad(fleet: Fleet, action: () => Promise<void>): Promise<void> {
  const failures: string[] = [];
  let isRunning = true;
  const clients = BUSY_KEYS.map(async (apiKey) => {
    while (isRunning) {
      const result = await fleet.send(apiKey).catch(String);
      if (result !== 200) failures.push(`${apiKey}: ${result}`);
      await sleep(BUSY_PAUSE_MS);
    }
  });

  try {
    await action();
  } finally {
    isRunning = false;
    await Promise.all(clients);
  }
  assert.deepEqual(failures, []);
}

function expectBusyCounters(fleet: Fleet, restarts: number): Expectation {
  const allowance = restarts * MISCOUNTED_PER_RESTART[fleet.sharing];
  return async (instance) => {
    for (const apiKey of BUSY_KEYS) {
      const allowed = fleet.allowed.get(apiKey) ?? 0;
      const used = await usedUnits(instance, apiKey);
      const message = `${apiKey} has used ${allowed} units, but its counter has ${used}`;
      assert.ok(Math.abs(used - allowed) <= allowance, message);
    }
  };
}

interface UsageList {
  readonly usage: readonly { readonly units: number }[];
  readonly incompleteSince?: string | null;
}

/** All stops are graceful, so the usage must be exact, and not marked as incomplete. */
function expectUsage(fleet: Fleet): Expectation {
  return async (instance) => {
    const list = await callAdmin<UsageList>(instance, 'GET', '/v1/limits/quota/usage');
    const stored = list.usage.reduce((sum, { units }) => sum + units, 0);
    const allowed = fleet.allowed.values().reduce((sum, units) => sum + units, 0);
    assert.equal(stored, allowed, `the usage has ${stored} of ${allowed} units`);
    assert.ok(!list.incompleteSince, 'the usage is marked as incomplete');
  };
}

/** Starts the earlier version, and registers the busy clients. */
async function startFleet(fleet: Fleet, scenario: Scenario, earlier: Program, hasData?: boolean) {
  const settings = {
    limits: { quota: scenario.limit },
    routes: [{ respond: {}, limits: ['quota'] }],
  };
  await fleet.start(earlier, settings, hasData);
  for (const apiKey of BUSY_KEYS) {
    for (const instance of fleet.instances) {
      await callAdmin(instance, 'PUT', `/v1/customers/${apiKey}`, { plan: 'pro' });
    }
  }
}

/** Returns a function that writes new state through each instance, and verifies all state so far. */
function stateWriter(fleet: Fleet, scenario: Scenario): (step: string) => Promise<void> {
  const expectations: Expectation[] = [];
  let round = 0;
  return async (step) => {
    for (const [index, writer] of fleet.instances.entries()) {
      for (const write of scenario.writes) {
        expectations.push(await write(fleet, writer, `${round}-${index}`));
      }
    }
    round++;
    await expectEverywhere(fleet, `all state is known after ${step}`, expectations);
  };
}

async function upgradeAndRollBack(fleet: Fleet, scenario: Scenario, earlier: Program) {
  const writeAndVerify = stateWriter(fleet, scenario);
  let restarts = 0;

  const replaceAll = async (step: string, version: Program): Promise<void> => {
    await underLoad(fleet, async () => {
      for (let index = 0; index < FLEET_SIZE; index++) {
        await fleet.replace(index, version);
        restarts++;
        await writeAndVerify(`${restarts} restarts`);
      }
    });
    const totals = [expectBusyCounters(fleet, restarts)];
    if (fleet.sharing !== 'peers') totals.push(expectUsage(fleet));
    await expectEverywhere(fleet, `all requests are counted after the ${step}`, totals);
    assert.deepEqual(fleet.loggedErrors(), []);
  };

  await startFleet(fleet, scenario, earlier);
  await writeAndVerify('the start');

  await replaceAll('upgrade', FROM_SOURCES);
  await replaceAll('rollback', earlier);
}

/** Takes the steps of the changelog for peers with another message format and without `data`. */
async function upgradeWithFullStop(fleet: Fleet, scenario: Scenario, earlier: Program) {
  const writeAndVerify = stateWriter(fleet, scenario);
  await startFleet(fleet, scenario, earlier, false);
  await writeAndVerify('the start');

  await underLoad(fleet, async () => {
    {
      await using surge = await fleet.startSurge(FROM_SOURCES);
      await eventually('the earlier version misses the new instance', async () => {
        const lists = fleet.instances.map((each) => callAdmin<object>(each, 'GET', '/v1/peers'));
        return JSON.stringify(await Promise.all(lists)).includes('"dead"');
      });
      await writeAndVerify('a rolling upgrade has stalled');
      const readiness = await request({ port: surge.adminPort, path: '/readyz' });
      assert.equal(readiness.status, 503);
      assert.match(readiness.text(), /uses a different message format/);
    }

    fleet.useDataDirectories();
    for (let index = 0; index < FLEET_SIZE; index++) await fleet.replace(index, earlier);
  });
  await writeAndVerify('the instances have got data directories');

  for (const [step, version] of [
    ['the upgrade', FROM_SOURCES],
    ['the rollback', earlier],
  ] as const) {
    await fleet.restartAll(version);
    await writeAndVerify(step);
    // Only the restarts under load may miscount.
    const counted = [expectBusyCounters(fleet, FLEET_SIZE)];
    await expectEverywhere(fleet, `all requests are counted after ${step}`, counted);
  }
  assert.deepEqual(fleet.loggedErrors(), []);
}

const [ref = ''] = program
  .name('npx node tools/upgrade-test/main.ts')
  .description('Upgrades a fleet from an earlier version under load, and rolls it back.')
  .argument('<ref>', 'tag or commit of the earlier version, such as 62ab0cc77')
  .parse().args;
if (!isCommit(ref)) program.error(`${ref} is not a commit of this clone (run git fetch --tags)`);

installServers([REDIS_SERVER]);
const folder = mkdtempDisposableSync(join(tmpdir(), 'sluice-upgrade-'));
after(() => folder.remove());
const earlier = unpackVersion(ref, folder.path);
// The sources of both versions are compiled only at their first start.
process.env['NODE_COMPILE_CACHE'] = join(folder.path, 'compile-cache');

describe(`an upgrade from ${ref} and its rollback`, () => {
  for (const sharing of ['redis', 'cluster', 'peers'] as const) {
    for (const scenario of SCENARIOS[sharing]) {
      it(`keep ${scenario.name} with ${sharing}`, async () => {
        await using fleet = new Fleet(sharing);
        const canMix = sharing !== 'peers' || hasSameMessageFormat(folder.path);
        await (canMix ? upgradeAndRollBack : upgradeWithFullStop)(fleet, scenario, earlier);
      });
    }
  }

  it('keep all that this version has stored, if no instance runs in between', async (t) => {
    const sample = join(folder.path, 'sample');
    await writeSample(sample, FROM_SOURCES);
    // The earlier version starts on all data, but cannot show the features that it lacks.
    const known = contentsKnownTo(ref);
    for (const part of partsOf(sample)) {
      const isKnown = ({ name }: { name: string }): boolean => known.has(`${part.name}/${name}`);
      if (!part.contents.some(isKnown)) continue;
      // All limits stay, because the usage of a missing limit would look like a rename.
      const contents = part.contents.map((content) =>
        isKnown(content) ? content : { ...content, check: async () => {} },
      );
      // A new format of backups has its step for a rollback in UPGRADING.md.
      if (part.isBackup && !hasSameBackupFormat(folder.path)) continue;
      await t.test(part.name, () => checkPart(sample, { ...part, contents }, CHECKS[0], earlier));
    }
  });
});
