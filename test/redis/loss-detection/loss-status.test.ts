/** What a process concludes from its watermark. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Evidence, LossStatus } from '../../../src/redis/loss-detection/loss-status.ts';
import {
  lossOf,
  lossStatusOf,
  WATERMARK_LIFETIME_MS,
} from '../../../src/redis/loss-detection/loss-status.ts';

const AT = 1_000_000;
const RUN = { id: 'first', hasAof: false };
const OTHER_RUN = { id: 'second', hasAof: false };
const UNCHANGED: LossStatus = { kind: 'unchanged' };
const UNKNOWN: LossStatus = { kind: 'unknown', since: AT };

const SAME_SERVER: Evidence = {
  confirmed: { at: AT, run: RUN },
  found: { at: AT, run: RUN },
  now: AT + 1_000,
  isOriginalPrimary: true,
  isHandover: false,
  hasLaterWrites: true,
};
const RESTART = { found: { at: AT, run: OTHER_RUN } };
const WITH_AOF = {
  confirmed: { at: AT, run: { ...RUN, hasAof: true } },
  found: { at: AT, run: { ...OTHER_RUN, hasAof: true } },
};
const OLDER = { ...WITH_AOF.found, at: AT - 1 };
const MISSING = { found: { at: 0, run: RUN } };

const CASES: Record<string, [Partial<Evidence>, LossStatus]> = {
  'the same server': [{}, UNCHANGED],
  'a renewal whose reply was lost': [{ found: { at: AT + 1, run: RUN } }, UNCHANGED],
  'an intact watermark of any age': [{ now: AT + 100 * WATERMARK_LIFETIME_MS }, UNCHANGED],
  'a missing watermark': [MISSING, { kind: 'lost', since: 0 }],
  'a missing watermark that may have expired': [
    { ...MISSING, now: AT + WATERMARK_LIFETIME_MS },
    { kind: 'unknown', since: 0 },
  ],
  'a restart after further writes': [RESTART, UNKNOWN],
  'a restart without further writes': [{ ...RESTART, hasLaterWrites: false }, UNCHANGED],
  'a restart with AOF': [WITH_AOF, UNCHANGED],
  'a restart that has turned AOF on': [{ found: WITH_AOF.found }, UNKNOWN],
  'a restart that has turned AOF off': [{ ...WITH_AOF, ...RESTART }, UNKNOWN],
  'a promoted replica with AOF': [{ ...WITH_AOF, isOriginalPrimary: false }, UNKNOWN],
  'a handover': [{ ...RESTART, isOriginalPrimary: false, isHandover: true }, UNCHANGED],
  'an older watermark, despite AOF, a handover and no writes': [
    { ...WITH_AOF, found: OLDER, isHandover: true, hasLaterWrites: false },
    { kind: 'lost', since: AT - 1 },
  ],
  'a server without INFO': [{ found: { at: AT, run: { id: '', hasAof: false } } }, UNCHANGED],
};

describe('the loss status', () => {
  for (const [name, [evidence, status]] of Object.entries(CASES)) {
    it(`is ${status.kind} for ${name}`, () => {
      assert.deepEqual(lossStatusOf({ ...SAME_SERVER, ...evidence }), status);
    });
  }
});

describe('a loss', () => {
  it('is not proven by an intact watermark', () => {
    const loss = lossOf({ kind: 'unknown', since: AT });
    assert.deepEqual(loss, { since: AT, provenSince: Number.POSITIVE_INFINITY });
  });

  it('counts as proven if the watermark may have expired, because the node may be empty', () => {
    assert.deepEqual(lossOf({ kind: 'unknown', since: 0 }), { since: 0, provenSince: 0 });
  });

  it('keeps the times of a suspicion and a proof apart, in either order', () => {
    const suspicion = { kind: 'unknown', since: AT } as const;
    const proof = { kind: 'lost', since: AT + 1 } as const;
    const both = { since: AT, provenSince: AT + 1 };
    assert.deepEqual(lossOf(proof, lossOf(suspicion)), both);
    assert.deepEqual(lossOf(suspicion, lossOf(proof)), both);
  });
});
