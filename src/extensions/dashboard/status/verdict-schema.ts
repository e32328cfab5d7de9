/** The schema of `verdict` in a snapshot. `rules/verdict.ts` builds it. */
import type { Static } from 'typebox';
import { Type } from 'typebox';
import { LEVELS } from './instance-status.ts';

const Suspect = Type.Object({
  kind: Type.Enum(['network', 'user agent']),
  name: Type.String(),
  client: Type.String({ description: 'Its notation in the list of blocked clients.' }),
  share: Type.Number({ description: 'Its part of all requests, from 0 to 1.' }),
  isBrowser: Type.Boolean(),
});

const Problem = Type.Object({
  level: Type.Enum(LEVELS),
  title: Type.String(),
  details: Type.Array(Type.String(), { description: 'The lines below the title.' }),
  isSlowness: Type.Optional(
    Type.Boolean({ description: 'Whether it reports slowness, which an overload can cause.' }),
  ),
  link: Type.Optional(
    Type.Object({ href: Type.String(), text: Type.String() }, { description: 'A remedy.' }),
  ),
  suspects: Type.Optional(
    Type.Array(Suspect, { description: 'The dashboard has a button that blocks each of them.' }),
  ),
});

/** The schema of a verdict. */
export const Verdict = Type.Object(
  {
    level: Type.Enum(LEVELS, { description: 'The worst level of the problems, if there are any.' }),
    title: Type.String({ description: 'The title of the first problem, or that there is none.' }),
    problems: Type.Array(Problem, { description: 'The most urgent problem is first.' }),
    healthy: Type.Array(Type.String(), { description: 'The names of the parts without problems.' }),
    notes: Type.Array(Type.String(), {
      description: 'The lines about shadow mode and about the healthy parts.',
    }),
    isRedisDown: Type.Optional(
      Type.Boolean({ description: 'Whether Redis is unreachable, so its reports are outdated.' }),
    ),
    upstreamsWithErrors: Type.Array(Type.String(), {
      description: 'The upstreams that have failed many requests, and have not recovered.',
    }),
  },
  { description: 'What is wrong and what works, as the dashboard and `sluice status` show it.' },
);

/** What is wrong and what works. */
export type Verdict = Static<typeof Verdict>;
/** An entry in the status line. */
export type Problem = Static<typeof Problem>;
/** A network or a user agent that can be blocked. */
export type Suspect = Static<typeof Suspect>;
