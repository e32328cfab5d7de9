/** How the steps of an exchange continue after a wait, when no caller can catch their errors. */
import type { Guard } from '../http/guard.ts';

/**
 * The guard of a request. If a step has a bug, the stack is logged and the charges are settled. The
 * request gets a 500, or loses its connection if the response has begun. The process goes on.
 */
export interface Resumer extends Guard {
  /**
   * Runs a step when `waited` has resolved. A rejection is a bug, too. Never rejects. If the
   * request ends before it is forwarded, the step is dropped, and the promise never resolves.
   */
  resumeAfter<Result>(waited: Promise<Result>, step: (result: Result) => void): Promise<void>;
}
