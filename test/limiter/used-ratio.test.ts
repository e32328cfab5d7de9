import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { bench, facts, limit } from '../support/instances/limiter.ts';

async function ratiosOf(requests: number, extra: Parameters<typeof limit>[0]): Promise<number[]> {
  const ratios: number[] = [];
  const telemetry = {
    ...silentTelemetry,
    limitUsed: (_limit: string, ratio: number) => void ratios.push(ratio),
  };
  const { set } = bench([limit(extra)], { telemetry });
  for (let i = 0; i < requests; i++) await set.decide(facts());
  return ratios;
}

describe('the used ratio of a limit', () => {
  it('includes the current request, and exceeds 1 for a denied one', async () => {
    assert.deepEqual(
      await ratiosOf(5, { rates: [{ count: 4, windowMs: 60_000 }] }),
      [0.25, 0.5, 0.75, 1, 1.25],
    );
  });

  it('is the highest of several rates', async () => {
    const rates = [
      { count: 10, windowMs: 60_000 },
      { count: 2, windowMs: 1_000 },
    ];
    assert.deepEqual(await ratiosOf(2, { rates }), [0.5, 1]);
  });

  it('is reported in shadow mode, too', async () => {
    assert.deepEqual(
      await ratiosOf(2, { mode: 'shadow', rates: [{ count: 1, windowMs: 60_000 }] }),
      [1, 2],
    );
  });
});
