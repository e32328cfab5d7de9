import assert from 'node:assert/strict';

/**
 * Asserts that `secondsLeft` is the time until the end of a window that is aligned to Unix time, as
 * seen in some second between `askedAt` (Unix ms) and now. A window may end in between.
 */
export function assertEndOfWindow(
  secondsLeft: number,
  windowSeconds: number,
  askedAt: number,
): void {
  const expected: number[] = [];
  for (let second = Math.floor(askedAt / 1_000); second <= Date.now() / 1_000; second++) {
    expected.push(windowSeconds - (second % windowSeconds));
  }
  assert.ok(
    expected.includes(secondsLeft),
    `${secondsLeft} s, expected ${expected.join(' or ')} s`,
  );
}
