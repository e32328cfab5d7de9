/** The warning of an instance that reaches none of the peers that discovery lists. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Logger } from '../../../../src/base/logger.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { VirtualFleet } from '../../../support/peers/virtual-fleet.ts';

function threeMachines() {
  const warnings: string[] = [];
  const warn: Logger['warn'] = (fields, message) => {
    if (message.includes('cannot reach any')) warnings.push(JSON.stringify(fields));
  };
  const fleet = new VirtualFleet({ seed: 11, logger: () => ({ ...silentLogger, warn }) });
  const [a, b, c] = fleet.machines(3);
  assert.ok(a !== undefined && b !== undefined && c !== undefined);
  return { fleet, a, b, c, warnings };
}

for (const [kind, address, expected] of [
  ['refuses connections', '10.0.0.1:7946', /refused.*firewall/],
  ['is silent', '10.0.9.9:7946', /no response.*firewall/],
  ['has only IPv6', '[fd00::2]:7946', /IPv6.*peers\.listen/],
] as const) {
  it(`warns once, 15 s after discovery lists a peer that ${kind}`, async () => {
    const { fleet, a, warnings } = threeMachines();
    const swim = a.start([a.address]);
    await fleet.run(60_000);
    swim.discovered([a.address, address]);
    await fleet.run(14_500);
    assert.equal(warnings.length, 0);
    assert.equal(swim.isIsolated, false);
    await fleet.run(1_000);
    assert.match(warnings.join(), expected);
    assert.equal(swim.isIsolated, true);
    // By then, a silent peer has been forgotten, and no longer counts as unreachable.
    await fleet.run(700_000);
    assert.equal(warnings.length, 1);
    assert.equal(swim.isIsolated, true);
  });
}

it('a fleet of one does not warn about its aliases, or an address that was listed', async () => {
  const { fleet, a, b, warnings } = threeMachines();
  fleet.aliases.set('own.example:7946', a.address);
  const own = [a.address, 'own.example:7946', '[fd00::1]:7946'];
  const swim = a.start([...own, b.address], ['[fd00::1]:7946']);
  await fleet.run(10_000);
  swim.discovered(own);
  await fleet.run(60_000);
  assert.deepEqual(warnings, []);
  assert.equal(swim.isIsolated, false);
});

it('the isolation ends when a peer starts, or when discovery lists no peer', async () => {
  const { fleet, a, b, c } = threeMachines();
  const swim = a.start([a.address, c.address]);
  await fleet.run(20_000);
  assert.equal(swim.isIsolated, true);
  swim.discovered([a.address]);
  assert.equal(swim.isIsolated, false);

  swim.discovered([a.address, b.address, c.address]);
  await fleet.run(20_000);
  assert.equal(swim.isIsolated, true);
  b.start([a.address]);
  await fleet.run(1_000);
  assert.equal(swim.isIsolated, false);
  await fleet.run(60_000);
  assert.equal(swim.isIsolated, false);
});

it('one peer is enough, and the warning returns when that peer is lost', async () => {
  const { fleet, a, b, c, warnings } = threeMachines();
  const list = [a.address, b.address, c.address];
  a.start(list);
  await fleet.run(20_000);
  b.start(list);
  await fleet.run(60_000);
  assert.equal(warnings.length, 1);
  b.crash();
  await fleet.run(30_000);
  assert.equal(warnings.length, 2);
});

it('a peer that is still listed just after its goodbye causes no warning', async () => {
  const { fleet, a, b, warnings } = threeMachines();
  a.start([b.address]);
  b.start([a.address]);
  await fleet.run(5_000);
  b.stop();
  await fleet.run(30_000);
  assert.deepEqual(warnings, []);
});
