/** Checks from outside that Sluice has released everything that the requests of the test held. */
import assert from 'node:assert/strict';
import { eventually } from '../../support/time/eventually.ts';
import { http1Text } from './clients.ts';
import { machineTime } from './connection-names.ts';
import type { FaultFixture, RouteName } from './fixture.ts';
import { CAPACITY, HTTP1_CONNECTIONS, QUEUED_PERMITS } from './fixture.ts';

const GAUGES = ['requests_in_flight', 'queue_length', 'upstream_unanswered_requests'];

/** Call this when the faults have stopped, and all clients have closed their connections. */
export async function assertNothingIsLeft(fixture: FaultFixture): Promise<void> {
  await assertIdle(fixture);

  // A permit, a slot or a counted connection that has leaked would be missing here.
  await assertServesAtOnce(fixture, 'permits', QUEUED_PERMITS);
  await assertServesAtOnce(fixture, 'http1', HTTP1_CONNECTIONS);
  await assertServesAtOnce(fixture, 'http2', CAPACITY);

  for (const upstream of [fixture.upstreams.http1, fixture.upstreams.http2]) {
    const before = upstream.healthChecks;
    await eventually('the health checks continue', () => upstream.healthChecks > before);
  }
}

async function assertIdle(fixture: FaultFixture): Promise<void> {
  const { upstreams } = fixture;
  const since = machineTime();
  await eventually('Sluice has closed its sockets', async () => {
    const { open, faults } = await fixture.command('report');
    const faultOf = (openedAt: number) =>
      faults.find(({ connection }) => connection.openedAt === openedAt)?.call;
    // Health checks keep opening connections.
    const old = open.filter(({ openedAt }) => openedAt < since);
    // One connection to the HTTP/2 upstream stays open, but it must not be one that has failed.
    const pooled = old.findLast(
      ({ endpoint, openedAt }) => endpoint === upstreams.http2.endpoint && !faultOf(openedAt),
    );
    const left = old.filter((connection) => connection !== pooled);
    const lines = left.map(({ name, openedAt }) => `${name}: ${faultOf(openedAt) ?? 'no fault'}`);
    assert.ok(left.length === 0, lines.join('\n'));
    return true;
  });
  await assertNoRequests(fixture);
}

async function assertNoRequests(fixture: FaultFixture): Promise<void> {
  await eventually('the upstreams have no open response', () =>
    Object.values(fixture.upstreams).every(({ openResponses }) => openResponses === 0),
  );
  for (const gauge of GAUGES) {
    const pattern = new RegExp(`^sluice_${gauge}`);
    await eventually(`${gauge} is 0`, async () => (await fixture.metric(pattern)) === 0);
  }
}

/** Holds `count` event streams at the same time, each from another client. */
async function assertServesAtOnce(
  fixture: FaultFixture,
  route: RouteName,
  count: number,
): Promise<void> {
  const links = [];
  const statusLines: string[] = [];
  try {
    for (let index = 0; index < count; index++) {
      const { socket } = await fixture.connectFrom(`10.0.4.${index}`);
      links.push(socket);
      socket.once('data', (chunk) => statusLines.push(String(chunk).split('\r\n', 1).join()));
      socket.write(http1Text({ method: 'GET', path: `/${route}/hold/probe` }));
    }
    await eventually(`${count} requests to /${route} have a response`, () => {
      assert.equal(statusLines.length, count);
      return true;
    });
    assert.deepEqual(statusLines, Array(count).fill('HTTP/1.1 200 OK'));
  } finally {
    for (const socket of links) socket.destroy();
  }
  await assertNoRequests(fixture);
}
