/**
 * Decides which single client a search means, and whether its rate may be changed. The command line
 * and the dashboard only show these answers.
 *
 * Anybody can send any text as an API key, so a key never wins over the label of a customer. A
 * label does not win over a key either, because the operator may mean the key.
 */

import { isUnexplainedText } from '../../admin/bare-values.ts';
import type { LimitConfig } from '../../config/config.ts';
import { formatPart, formatSource, identifiesClient } from '../../config/keys/key-sources.ts';
import type { OverrideRecord } from '../../customers/records/record.ts';
import { TEAM_TAG, teamId } from '../../customers/records/team-id.ts';
import type { PlanLookup } from '../../limiter/plans/plan-selector.ts';
import { isSecret } from '../../request/keys/key.ts';
import type { SearchMatch } from './search-schema.ts';
import { MAX_MATCHES } from './search-schema.ts';

const NO_MATCH =
  'no customer and no counter matches (check the spelling, and that the record has not expired; ' +
  'a claim needs its source, as in jwt:sub=42; ' +
  'for the denials of a client that is not registered, see the log)';

/** What a search knows in addition to its matches. */
interface SearchFacts {
  /** The client that the text names by an IP address or `source=value`, even an unknown one. */
  readonly named: SearchMatch | undefined;
  readonly lacksRecords: boolean;
}

/** Returns the one client that a text certainly means, if there is one. */
export function certainMatch(
  text: string,
  found: readonly SearchMatch[],
  { named, lacksRecords }: SearchFacts,
): SearchMatch | undefined {
  const matches = withoutUncountedTeams(found);
  const keys = matches.filter(({ matchedBy }) => !['label', 'partOfLabel'].includes(matchedBy));
  const byId = keys.find(({ client }) => client === text);
  if (byId !== undefined) return byId;
  if (named !== undefined && keys.every((key) => key === named)) return named;

  // Another client has sent the IP address as its key, or a missing record could be a second match.
  if (named?.matchedBy === 'address' || lacksRecords) return undefined;

  const [key] = keys;
  if (key === undefined) return byLabel(matches.filter(({ matchedBy }) => matchedBy === 'label'));

  // Clients cannot choose the name of a team, or a hash.
  const winsOverLabels = key.client.startsWith(TEAM_TAG) || key.matchedBy === 'hash';
  return theOnly(winsOverLabels ? keys : matches);
}

/** A team that none of the limits counts does not compete with a client that has its name. */
function withoutUncountedTeams(matches: readonly SearchMatch[]): readonly SearchMatch[] {
  const others = matches.filter(
    ({ client, quotas }) => !client.startsWith(TEAM_TAG) || quotas?.length !== 0,
  );
  return others.length > 0 ? others : matches;
}

/** Selects among the clients with one label. A team stands for its keys that have its label. */
function byLabel(matches: readonly SearchMatch[]): SearchMatch | undefined {
  const ids = new Set(matches.map(({ client }) => client));
  const hasListedTeam = ({ customer }: SearchMatch): boolean =>
    customer?.team !== undefined && ids.has(teamId(customer.team));
  // A truncated list may lack a customer of another team.
  const isComplete = matches.length <= MAX_MATCHES;
  return isComplete ? theOnly(matches.filter((each) => !hasListedTeam(each))) : undefined;
}

function theOnly(matches: readonly SearchMatch[]): SearchMatch | undefined {
  return matches.length === 1 ? matches[0] : undefined;
}

/**
 * Returns why a search selects no client.
 * @param uncounted the client that the text means, if none of the limits counts it
 */
export function whyNone(
  matches: readonly SearchMatch[],
  uncounted: SearchMatch | undefined,
  [limit, ...otherLimits]: readonly LimitConfig[],
): string {
  if (uncounted === undefined && matches.length > 0) {
    return 'it is not certain which client you mean (use the ID of the client)';
  }

  if (limit !== undefined && limit.key.length > 1 && otherLimits.length === 0) {
    const parts = limit.key.map(formatPart).join(' and ');
    return (
      `no counter of ${limit.name} matches (its key has the parts ${parts}: write them in ` +
      'this order with only a comma between them, or copy the key from sluice top)'
    );
  }
  if (uncounted === undefined) return NO_MATCH;

  const [source] = uncounted.client.split('=');
  return `no selected limit counts only by ${source} (sluice top shows the keys of each limit)`;
}

/**
 * Returns why a key should not get a new override. A key has only one. If a short override replaced
 * a longer one, the client would lose an agreed rate when the short one ends.
 *
 * @param record the key's present override from the admin API
 * @param until the end of the new override in ISO 8601, if it has one
 */
export function whyNotChangeable(
  { isInFile, isDeniedByFile }: PlanLookup,
  record: OverrideRecord | undefined,
  until: string | undefined,
): string | undefined {
  const replacesFile = record !== undefined && !record.unlessInFile;
  if (isDeniedByFile === 'certainly' || (isInFile === 'certainly' && !replacesFile)) {
    return (
      'the configuration file has an override for this client ' +
      '(change or remove it in the overrides setting of the limit)'
    );
  }
  if (record === undefined) return undefined;
  if (record.deny) return 'this client has an override that denies its requests';
  if (until === undefined) return undefined;
  if (record.expires === undefined) return 'this client has an override without an end';

  const lastsLonger = Date.parse(record.expires) > Date.parse(until);
  return lastsLonger ? 'this client has an override that lasts longer' : undefined;
}

/**
 * Returns the path of the override of a key in the admin API. That API would refuse a `*` as a
 * pattern, and a value without its source if the value could be a label or an API key.
 */
export function overridePathOf(limit: LimitConfig, id: string): string {
  const parts = id.split(',').map((text, i) => {
    const sources = limit.key[i] ?? [];
    const [source] = sources;
    if (source === undefined || text.includes('=')) return text;

    const mayBeApiKey = sources.some(isSecret) && isUnexplainedText(text, sources);
    const needsSource = identifiesClient(source) || mayBeApiKey;
    return needsSource ? `${formatSource(source)}=${text}` : text;
  });
  const key = parts.join(',').replaceAll('*', '%2A');
  return `/v1/limits/${encodeURIComponent(limit.name)}/overrides/${encodeURIComponent(key)}`;
}
