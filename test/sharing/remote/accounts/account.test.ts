/** Which times each transition of an account updates, and which states it refuses. */
import assert, { AssertionError } from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { WindowedPolicy, WindowedState } from '../../../../src/algorithms/policy.ts';
import { algorithmOf } from '../../../../src/algorithms/registry.ts';
import { substituteName } from '../../../../src/base/vocabulary/counter-name.ts';
import { Account } from '../../../../src/sharing/remote/accounts/account.ts';
import { Delivery } from '../../../../src/sharing/remote/accounts/delivery.ts';
import { Fallback, usedIn } from '../../../../src/sharing/remote/accounts/fallback.ts';
import { Lease } from '../../../../src/sharing/remote/accounts/lease.ts';
import type { CheckReply } from '../../../../src/sharing/remote/counter-store.ts';
import { allowedReply } from '../../../../src/sharing/remote/counter-store.ts';
import { check } from '../../../support/conformance/strategy.ts';

const POLICY = { algorithm: 'sliding-window', limit: 100, windowMs: 60_000 } as const;
const COUNTER = 'limit:state:client';
/** The times of the first reply, and of the transition that follows it. */
const FIRST = 1_000;
const LATER = 2_000;

function stateWith(units: number, at: number): WindowedState {
  return algorithmOf(POLICY).decide(POLICY, undefined, units, at).next;
}

function replyWith(units: number, at: number): CheckReply {
  return allowedReply(POLICY.limit - units, POLICY.windowMs, at, undefined, false, 0);
}

function replyTo(account: Account, units: number, at: number, policy: WindowedPolicy): void {
  account.applyReply(policy, stateWith(units, at), 0, replyWith(units, at), at);
}

/** Returns an account to which the store has shown 10 units. */
function knownAccount(): Account {
  const account = new Account(COUNTER, 0, POLICY);
  replyTo(account, 10, FIRST, POLICY);
  return account;
}

function newFallback(): Fallback {
  return new Fallback(2, undefined, new Delivery(1, 1), FIRST);
}

function restore(account: Account): void {
  account.applyRestore({ remaining: 88, resetMs: 60_000, chargedAt: LATER, log: undefined }, LATER);
}

function deliver(account: Account): void {
  account.addDelivered({ units: 2, log: undefined }, LATER, LATER);
}

interface Source {
  readonly apply: (account: Account) => void;
  readonly units: number;
  readonly isReply: boolean;
  readonly isUpdate: boolean;
}

const SOURCES: Record<string, Source> = {
  'the reply to a check': {
    apply: (account) => replyTo(account, 12, LATER, POLICY),
    units: 12,
    isReply: true,
    isUpdate: true,
  },
  'the reply to a restore': { apply: restore, units: 12, isReply: true, isUpdate: true },
  'a check on a lost counter': {
    apply: (account) => account.decideAfterLoss(check(POLICY, { cost: 2 }), LATER),
    units: 12,
    isReply: false,
    isUpdate: true,
  },
  'an additional charge': {
    apply: (account) => account.charge(POLICY, 2, FIRST, LATER, LATER),
    units: 12,
    isReply: false,
    isUpdate: true,
  },
  'a check that has timed out': {
    apply: (account) => {
      account.attachFallback(newFallback());
      account.assumeCharged(2, LATER);
    },
    units: 12,
    isReply: false,
    isUpdate: false,
  },
  'a delivery during a loss': { apply: deliver, units: 12, isReply: false, isUpdate: false },
  'a refund': {
    apply: (account) => account.refund(2, FIRST),
    units: 8,
    isReply: false,
    isUpdate: false,
  },
};

for (const [name, { apply, units, isReply, isUpdate }] of Object.entries(SOURCES)) {
  describe(`the count after ${name}`, () => {
    it(`is ${isUpdate ? '' : 'not '}restored after a rollback to just before it`, () => {
      const account = knownAccount();
      apply(account);

      assert.equal(usedIn(POLICY, account.state, LATER), units);
      assert.equal(account.wasUpdatedSince(LATER - 1), isUpdate);
    });

    it(`${isReply ? 'survives' : 'ends with'} the late news of a reset just before it`, () => {
      const account = knownAccount();
      apply(account);
      account.applyReset(LATER - 1, LATER + 1);

      assert.equal(usedIn(POLICY, account.state, LATER), isReply ? units : 0);
      assert.equal(account.resetAt, LATER - 1);
    });
  });
}

describe('an account', () => {
  it('follows a store whose clock was set back', () => {
    const account = knownAccount();
    replyTo(account, 11, FIRST - 500, POLICY);
    assert.equal(account.replyAppliedAt, FIRST - 500);
  });

  it('is pinned in memory for as long as it has a lease', () => {
    const account = knownAccount();
    account.attachLease(new Lease('limit'));
    assert.equal(account.pinned, true);
    account.detachLease();
    assert.equal(account.pinned, false);
  });

  it('seeds a substitute with a count that is as old as its own', () => {
    const real = knownAccount();
    const substitute = new Account(substituteName(COUNTER, 0), 1, POLICY);
    substitute.seedFrom(real, real.state);

    assert.equal(substitute.replyAppliedAt, FIRST);
    assert.equal(substitute.expiresAt, real.expiresAt);
    assert.throws(() => knownAccount().seedFrom(real, real.state), AssertionError);
  });

  it('refuses what a reset has voided', () => {
    const account = knownAccount();
    account.applyReset(LATER + 1, LATER + 1);

    assert.throws(() => restore(account), AssertionError);
    assert.throws(() => deliver(account), AssertionError);
    assert.throws(() => account.charge(POLICY, 1, FIRST, LATER, LATER), AssertionError);
  });

  it('refuses to give up a lost count before its restore', () => {
    const account = knownAccount();
    account.markLost();
    const denial = { ...replyWith(1, LATER), allowed: false };

    assert.throws(() => account.applyReply(POLICY, stateWith(1, LATER), 0, denial, 0), /denial/);
    assert.throws(() => account.finishRepair(LATER), AssertionError);
    restore(account);
    account.finishRepair(LATER);
  });

  it('refuses to lose leased units', () => {
    const account = knownAccount();
    const lease = new Lease('limit');
    lease.units = 5;
    account.attachLease(lease);

    assert.throws(() => account.attachLease(new Lease('limit')), AssertionError);
    assert.throws(() => account.detachLease(), AssertionError);
    assert.throws(() => replyTo(account, 11, LATER, { ...POLICY }), AssertionError);
  });

  it('refuses to replace or bypass a fallback that still decides', () => {
    const account = knownAccount();
    const fallback = newFallback();
    fallback.needsFinalReply = true;
    account.attachFallback(fallback);

    assert.throws(() => account.attachFallback(newFallback()), AssertionError);
    assert.throws(() => account.detachFallback(), AssertionError);
    assert.throws(() => account.finishRepair(LATER), AssertionError);
    assert.throws(() => account.charge(POLICY, 1, FIRST, LATER, LATER), AssertionError);
  });
});
