/** Reports a sudden crowd of clients, and what its requests have in common. */
import { count, percent } from '../../presentation/format.js';
import { suspectOf } from '../../presentation/problem-text.js';
import { SCRAPERS_RECIPE } from '../../presentation/recipes.js';
import type { SnapshotData } from '../../snapshot/snapshot-schema.ts';
import type { Problem, Suspect } from '../verdict-schema.ts';

type Group = SnapshotData['crowd']['networks'][number];

interface Majority {
  readonly text: string;
  readonly suspect: Suspect | undefined;
}

/** Warns about a sudden multiple of client addresses. It may also be a rush of real visitors. */
export function crowdProblems(snapshot: SnapshotData): Problem[] {
  const { crowd } = snapshot;
  const { surge, networks, userAgents, addresses } = crowd;
  if (surge === undefined) return [];

  const now = count(crowd.history.at(-1) ?? addresses);
  const numbers =
    `${now} addresses in the last minute, usually ${count(surge.usualAddresses)}. ` +
    `Since ${surge.since}`;
  const majorities = [
    ...majorityOf(userAgents, 'user agent', snapshot),
    ...majorityOf(networks, 'network', snapshot),
  ];
  return [
    {
      level: 'warn',
      title: 'Sudden crowd of clients',
      details: [numbers, ...majorities.map(({ text }) => text)],
      link: SCRAPERS_RECIPE,
      suspects: majorities.flatMap(({ suspect }) => suspect ?? []),
    },
  ];
}

/** Describes the group that sends most of the requests. The list is empty if there is none. */
function majorityOf(
  [busiest]: readonly Group[],
  kind: Suspect['kind'],
  snapshot: SnapshotData,
): Majority[] {
  const total = snapshot.crowd.requests;
  if (busiest === undefined || busiest.requests <= total / 2) return [];

  const share = percent(busiest.requests / total);
  const text = `${share} of the requests have the ${kind} ${busiest.name}`;
  if (busiest.blocked) return [{ text: `${text}, which is blocked`, suspect: undefined }];
  return [{ text, suspect: suspectOf(busiest, kind, snapshot) }];
}
