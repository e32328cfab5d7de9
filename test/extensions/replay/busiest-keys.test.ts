/** The ranking of keys by their busiest minute. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { BusiestKeys } from '../../../src/extensions/replay/busiest-keys.ts';

describe('the busiest keys', () => {
  it('have the five highest peaks in any 60 seconds', () => {
    const steps = fc.array(fc.record({ seconds: fc.nat(5), key: fc.nat(7).map(String) }), {
      maxLength: 200,
      size: 'max',
    });
    fc.assert(
      fc.property(steps, (requests) => {
        const busiest = new BusiestKeys();
        const seen: { at: number; key: string }[] = [];
        const peaks = new Map<string, number>();
        let at = 0;
        for (const { seconds, key } of requests) {
          at += seconds * 1_000;
          busiest.add(at, key);
          seen.push({ at, key });
          const recent = seen.filter((each) => each.key === key && each.at > at - 60_000);
          peaks.set(key, Math.max(peaks.get(key) ?? 0, recent.length));
        }

        assert.deepEqual(
          busiest.peaks.map((peak) => peak.requests),
          [...peaks.values()].sort((a, b) => b - a).slice(0, 5),
        );
        for (const peak of busiest.peaks) assert.equal(peak.requests, peaks.get(peak.key));
      }),
    );
  });

  it('include an early and a late burst among more keys than fit into memory', () => {
    const busiest = new BusiestKeys();
    for (let at = 0; at < 100_000; at++) {
      busiest.add(at, `visitor-${at}`);
      if (at < 20) busiest.add(at, 'early');
      if (at >= 70_000 && at % 1_000 === 0) busiest.add(at, 'late');
    }

    assert.deepEqual(busiest.peaks.slice(0, 2), [
      { key: 'late', requests: 30, untilMs: 99_000 },
      { key: 'early', requests: 20, untilMs: 19 },
    ]);
  });
});
