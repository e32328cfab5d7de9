/** The values of options of a limit, such as `onFailure` and `mode`, which many layers share. */

/** What applies to requests while the shared counters are unreachable. */
export type FailurePolicy = 'allow' | 'deny' | 'local';

/** `shadow` counts and reports denials, but lets requests pass. */
export type Mode = 'enforce' | 'shadow';

/** The priorities of requests that wait, from the highest to the lowest. */
export const PRIORITIES = ['high', 'normal', 'low'] as const;
export type Priority = (typeof PRIORITIES)[number];

/** The kinds of requests to LLM APIs whose tokens no response reports in a readable form. */
export const UNMETERED = [
  'background',
  'batches',
  'binary-streams',
  'fine-tuning',
  'realtime',
  'response-filters',
  'runs',
  'videos',
  'websockets',
] as const;
export type Unmetered = (typeof UNMETERED)[number];
