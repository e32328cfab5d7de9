/** Large bodies wait for memory without a deadlock, and no client can make the others wait long. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { BodyMemory, CLAIM_STEP_BYTES } from '../../src/overload/body-memory.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';

const MIB = 1024 ** 2;
/** The memory for connections in a pod of 512 MiB. Bodies may use 96 MiB of it. */
const CONNECTION_MIB = 128;

function setUp(connectionMiB = CONNECTION_MIB) {
  const clock = new VirtualClock();
  const memory = new BodyMemory(clock, connectionMiB * MIB);
  const bodyOf = (address: string, mostMiB: number) => {
    const holder = { buffered: 0, isWaiting: false };
    const claim = memory.claimFor(address, holder);
    const take = (mib: number): boolean =>
      claim.take({ bytes: mib * MIB, mostBytes: mostMiB * MIB }, () => {});
    return { holder, claim, take, mostMiB, waits: () => claim.waitingSince !== undefined };
  };
  return { clock, bodyOf };
}

test('bodies that arrive in any order are all completed, within the memory', () => {
  const body = fc.tuple(fc.constantFrom('a', 'b', 'c', 'd'), fc.integer({ min: 2, max: 64 }));
  const order = fc.infiniteStream(fc.nat());
  const property = fc.property(fc.array(body, { maxLength: 12 }), order, (sizes, picks) => {
    const { clock, bodyOf } = setUp();
    const open = sizes.map(([address, mostMiB]) => bodyOf(address, mostMiB));
    while (open.length > 0) {
      if (open.every(({ waits }) => waits())) clock.advance(20);
      assert(open.reduce((sum, { claim }) => sum + claim.bytes, 0) <= 96 * MIB);

      const running = open.filter(({ waits }) => !waits());
      const next = running[picks.next().value % running.length];
      assert(next !== undefined, 'all bodies wait for each other');
      const heldMiB = next.claim.bytes / MIB;
      if (heldMiB < next.mostMiB) next.take(heldMiB + 1);
      else open.splice(open.indexOf(next), 1)[0]?.claim.release();
    }
  });
  fc.assert(property, { numRuns: randomRuns(1_000) });
});

test('what a client only announces costs other clients nothing', () => {
  const { bodyOf } = setUp();
  const begun = Array.from({ length: 1_000 }, () => bodyOf('mallory', 64).take(0.25));
  assert.equal(begun.filter(Boolean).length, 1);
  assert(bodyOf('ada', 64).take(64));
});

test('a forwarded body counts until it is freed, and not until its answer ends', () => {
  const { clock, bodyOf } = setUp();
  const [first, second] = [bodyOf('ada', 64), bodyOf('ada', 64)];
  first.take(64);
  first.holder.buffered = 64 * MIB;
  first.claim.forwarded();
  second.take(1);
  clock.advance(60_000);
  assert(second.waits());

  first.holder.buffered = CLAIM_STEP_BYTES / 2;
  clock.advance(20);
  assert(!second.waits());
});

test('what a client only announces does not delay its own address, even if bytes trickle', () => {
  const { clock, bodyOf } = setUp();
  const announced = [64, 32, ...Array(20).fill(64)].map((mostMiB) => bodyOf('team', mostMiB));
  for (const { take } of announced) take(0.25);
  const calls = [bodyOf('team', 4), bodyOf('team', 64)];
  for (const { take } of calls) take(0.25);
  for (let i = 0; i < 10; i++) {
    for (const { claim } of announced) claim.moved();
    clock.advance(100);
  }
  assert(calls.every(({ waits }) => !waits()));
});

test('an address whose large body arrives quickly begins no second one', () => {
  const { clock, bodyOf } = setUp();
  const [first, second] = [bodyOf('team', 64), bodyOf('team', 64)];
  first.take(1);
  second.take(0.25);
  for (let mib = 2; mib <= 32; mib++) {
    clock.advance(20);
    assert(first.take(mib) && second.waits());
  }
});

for (const address of ['team', 'other']) {
  test(`a stalled body delays the address "${address}" for two seconds`, () => {
    const { clock, bodyOf } = setUp();
    assert(bodyOf('team', 64).take(31) && bodyOf('team', 32).take(15));
    const call = bodyOf(address, 64);
    call.take(1);
    clock.advance(1_950);
    assert(call.waits());
    clock.advance(150);
    assert(!call.waits());
  });
}

test('stalled bodies that continue are completed one after the other', () => {
  const { clock, bodyOf } = setUp();
  const bodies = Array.from({ length: 4 }, () => bodyOf('team', 64));
  for (const { take, waits } of bodies) {
    take(30);
    assert(!waits());
    clock.advance(3_000);
  }
  for (const { claim } of bodies) claim.moved();
  for (const { take } of bodies) take(64);
  while (bodies.length > 0) {
    assert.equal(bodies.filter(({ waits }) => !waits()).length, 1);
    bodies.shift()?.claim.release();
    clock.advance(20);
  }
});

test('a complete body has not stalled while its limits decide', () => {
  const { clock, bodyOf } = setUp();
  bodyOf('ada', 64).take(64);
  clock.advance(10_000);
  assert(!bodyOf('bob', 64).take(1));
});

test('a slow body delays other clients for 30 seconds, and its own client for longer', () => {
  const { clock, bodyOf } = setUp();
  const slow = bodyOf('mallory', 64);
  const trickle = (seconds: number): void => {
    for (let i = 0; i < seconds; i++) {
      clock.advance(1_000);
      slow.claim.moved();
    }
  };
  slow.take(40);
  const [own, other] = [bodyOf('mallory', 64), bodyOf('ada', 64)];
  own.take(1);
  other.take(1);
  trickle(29);
  assert(other.waits());
  trickle(2);
  assert(!other.waits() && own.waits());
});

test('the time that a body waits does not make it slow', () => {
  const { clock, bodyOf } = setUp();
  const waiting = bodyOf('ada', 64);
  waiting.take(1);
  const forwarded = bodyOf('bob', 64);
  forwarded.take(64);
  forwarded.holder.buffered = 64 * MIB;
  forwarded.claim.forwarded();
  waiting.take(2);
  clock.advance(60_000);
  forwarded.claim.release();
  clock.advance(20);
  assert(!waiting.waits() && !waiting.claim.isSlow(clock.monotonic()));
});

test('a body in the queue of a limit delays only its own client', () => {
  const { bodyOf } = setUp();
  const queued = bodyOf('mallory', 64);
  queued.take(64);
  queued.holder.isWaiting = true;
  assert(!bodyOf('mallory', 64).take(1));
  assert(bodyOf('ada', 64).take(1));
});

test('a body that needs more than all memory is read alone', () => {
  const { bodyOf } = setUp(40);
  assert(bodyOf('ada', 64).take(1));
  assert(!bodyOf('bob', 64).take(1));
});

test('a body whose request has ended gets no memory', () => {
  const { clock, bodyOf } = setUp();
  const [first, left] = [bodyOf('ada', 64), bodyOf('bob', 64)];
  first.take(64);
  left.take(64);
  left.claim.release();
  first.claim.release();
  clock.advance(20);
  assert(bodyOf('eve', 96).take(96));
});
