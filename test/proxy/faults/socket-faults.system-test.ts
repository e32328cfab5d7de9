/**
 * A bug costs one connection.
 *
 * Sluice runs with `preload.ts`, which makes its calls on client and upstream sockets throw at
 * seeded random moments, and reports which connections it has hit. Meanwhile, the clients of
 * `traffic.ts` send mixed traffic over TCP, TLS and Unix sockets, and cause timeouts and evictions.
 *
 * `checker.ts` demands a correct response for every request that did not use one of these
 * connections, and a clean failure or a safe retry for the others. Afterwards, all sockets must be
 * closed, and all limits must be fully usable again (`leftovers.ts`). A failure names the call that
 * threw, with its stack. To try ten other seeds:
 *
 *     SLUICE_SEED=100 SLUICE_RUNS=1 npm run test:files -- \
 *       test/proxy/faults/socket-faults.system-test.ts
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { randomSeeds } from '../../support/inputs/random-runs.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { Checker } from './checker.ts';
import { machineTime } from './connection-names.ts';
import type { Transport } from './fixture.ts';
import { FaultFixture } from './fixture.ts';
import { assertNothingIsLeft } from './leftovers.ts';
import type { Visit } from './traffic.ts';
import { Traffic } from './traffic.ts';

const TRANSPORTS: readonly Transport[] = ['TCP', 'TLS', 'Unix sockets'];
const SHOWN_VIOLATIONS = 10;

describe('an exception in a call on a socket', () => {
  for (const seed of randomSeeds(10)) {
    for (const transport of TRANSPORTS) {
      it(`costs only that connection, with ${transport} and seed ${seed}`, async (t) => {
        await using fixture = await FaultFixture.withFaults(transport, seed);
        const traffic = new Traffic(fixture, seed);
        try {
          t.diagnostic(await serveMixedTraffic(fixture, traffic));
          await assertNothingIsLeft(fixture);
          await expireSilentClients(fixture, traffic);
          await assertNothingIsLeft(fixture);
          await assertFaultsAreReported(fixture);
        } catch (error) {
          // If the process has ended, its last words explain more than the error of a client.
          await fixture.command('report').catch(async () => {
            await eventually('the process has ended', () => fixture.gateway.exit());
            assert.fail(`the process has ended: ${fixture.gateway.stderrWithoutGreeting()}`);
          });
          throw error;
        }
        assert.equal(await fixture.gateway.stop(), 0);
      });
    }
  }
});

/** Checks each request of the mixed traffic, and returns a summary. */
async function serveMixedTraffic(fixture: FaultFixture, traffic: Traffic): Promise<string> {
  const { visits } = traffic;
  await fixture.command('start');
  await failOnHang(fixture, visits, traffic.runMixed());
  const { faults } = await fixture.command('stop');

  const checker = new Checker(fixture, visits, faults);
  const violations = checker.violations();
  assert.ok(violations.length === 0, violations.slice(0, SHOWN_VIOLATIONS).join('\n'));

  // Without this condition, the test could pass although it has tested little.
  const { undisturbed } = checker;
  const summary = `${faults.length} faults, ${undisturbed.length} of ${visits.length} undisturbed`;
  assert.ok(faults.length >= 20 && undisturbed.length >= visits.length / 4, summary);
  return summary;
}

/** Waits for the end of the traffic, unless a single request exceeds the patience of the test. */
async function failOnHang(fixture: FaultFixture, visits: readonly Visit[], traffic: Promise<void>) {
  const ended = traffic.then(() => true);
  while (!(await Promise.race([ended, sleep(500, false)]))) {
    const oldest = visits.find(({ reply }) => reply === undefined);
    if (oldest === undefined || machineTime() - oldest.startedAt < PATIENCE_MS) continue;

    const { faults } = await fixture.command('report');
    assert.fail(`hangs: ${new Checker(fixture, visits, faults).describe(oldest)}`);
  }
}

/** Each fault is counted. The log has stacks, and no bug that results from a fault. */
async function assertFaultsAreReported(fixture: FaultFixture): Promise<void> {
  const { faults } = await fixture.command('report');
  assert.equal(await fixture.metric(/^sluice_internal_errors_total/), faults.length);

  assert.ok(fixture.loggedBugs.length > 0);
  for (const line of fixture.loggedBugs)
    assert.match(line, /injected fault in .*\/src\/.*\.ts:\d+/);
}

/** Lets the timeouts of silent clients expire while calls throw. Sluice must close all of them. */
async function expireSilentClients(fixture: FaultFixture, traffic: Traffic): Promise<void> {
  const links = await traffic.fallSilent();
  for (const { socket } of links) socket.resume();

  // A connection that is accepted after the clock has jumped would be too young to be closed with
  // its 408. It would then wait for `minBodyRate`, which counts ticks and ignores the jump.
  await eventually('Sluice has accepted the silent connections', async () => {
    const { open } = await fixture.command('report');
    return links.every(({ name }) => open.some((connection) => connection.name === name));
  });

  await fixture.command('start');
  // A connection can reach its next stage late, so the time may have to pass more than once.
  const haveExpired = async (): Promise<boolean> => {
    const { faults, open } = await fixture.command('skip-an-hour');
    const lines = links.flatMap(({ name }, index) => {
      if (!open.some((connection) => connection.name === name)) return [];
      const fault = faults.findLast(({ connection }) => connection.name === name);
      return `connection ${index} is open: ${fault?.call ?? 'no fault'}`;
    });
    assert.ok(lines.length === 0, lines.join('\n'));
    return true;
  };
  await eventually('Sluice has closed the silent connections', haveExpired, { every: 200 });
  await fixture.command('stop');
  for (const { socket } of links) socket.destroy();
}
