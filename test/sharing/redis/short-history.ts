/** Plays short histories that are easy to get wrong, with whole instances in virtual time. */
import assert from 'node:assert/strict';
import type { History, HistoryEvent } from '../../support/simulator/history.ts';
import type { PlayedHistory, PlayedRequest } from '../../support/simulator/play-history.ts';
import { playHistory } from '../../support/simulator/play-history.ts';

const NEAR = { minMs: 0.1, maxMs: 0.5, slowShare: 0, slowMs: 0 };
export const FAR = { minMs: 5, maxMs: 9, slowShare: 0, slowMs: 0 };
/** The simulation begins at this Unix time. */
export const EPOCH = 1_700_000_000_000;

interface Played extends PlayedHistory {
  readonly trace: readonly string[];
}

/** Plays a history with one limit. */
export async function play(
  limit: object,
  events: readonly HistoryEvent[],
  more: Partial<History> = {},
): Promise<Played> {
  const limits = { a: { cost: 'header:x-cost', ...limit } };
  const ordered = events.toSorted((a, b) => a.at - b.at);
  const history: History = {
    seed: 1,
    instances: 2,
    nodes: 1,
    delays: NEAR,
    limits,
    events: ordered,
    ...more,
  };
  const trace: string[] = [];
  const played = { ...(await playHistory(history, (line) => trace.push(line))), trace };
  assert.deepEqual([...played.problems], []);
  return played;
}

export const request = (
  at: number,
  on: number,
  cost = 1,
  more: { ms?: number; units?: number; retries?: true } = {},
) => ({ at, do: 'request', on, client: 0, cost, ...more }) as const;
export const reset = (at: number, on: number) =>
  ({ at, do: 'reset', on, limit: 'a', client: 0 }) as const;
export const read = (at: number) => ({ at, do: 'read', on: 0, limit: 'a', client: 0 }) as const;
export const outage = (at: number, ms: number) =>
  ({ at, do: 'redis crashes', node: 0, ms, losesData: false }) as const;

export const isAllowed = ({ decision }: PlayedRequest): boolean =>
  decision !== undefined && decision.response === undefined;
export const outcomes = ({ requests }: PlayedHistory): readonly boolean[] =>
  requests.map(isAllowed);

/** The remaining units when an operator read the counter. */
export function remaining({ reads }: PlayedHistory): number | undefined {
  return reads[0]?.counters?.[0]?.remaining;
}
