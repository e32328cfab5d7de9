/** A computation that yields after each bounded step, so that its caller can pause it. */
export type Steps<Result> = Generator<void, Result, void>;

/** Bytes of a large input that one step reads. The most expensive JSON takes 2 ms. */
export const STEP_BYTES = 16_384;

/** Runs a computation without pauses. */
export function runAtOnce<Result>(steps: Steps<Result>): Result {
  let step = steps.next();
  while (!step.done) step = steps.next();
  return step.value;
}
