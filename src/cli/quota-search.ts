/**
 * Finds the clients that the argument of `sluice quota` means. The instance searches for labels,
 * credentials, IP addresses and keys with their source. But `sluice top` also prints keys without
 * their source, such as the team `acme`, and cuts long names. The instance does not look up such a
 * text as it is, because a mistyped API key would then reach Redis in plain text. The text is
 * instead compared with the top keys.
 */
import type { LimitSummary } from '../admin/schemas.ts';
import type { SearchMatch, SearchResult } from '../admin/search/search-schema.ts';
import { AdminResponseError, callAdmin } from './admin-client.ts';
import type { AdminListener } from './admin-listener.ts';
import { checkSearchText, withoutNotes } from './client-argument.ts';
import { FLEET_TIMEOUT_MS, MAX_KEYS } from './top.ts';
import type { Top } from './top-table.ts';
import { keysShownAs } from './top-table.ts';

/**
 * Returns the clients that match an argument, with their quotas.
 * @param limits the limits whose top keys are compared with the argument
 * @param limit the name of the only limit whose quotas are read. The default is all limits
 * @throws SluiceError SLUICE_USAGE if nothing matches, and the argument has a mistake
 * @throws Error if a request fails
 */
export async function findClients(
  admin: AdminListener,
  typed: string,
  limits: readonly LimitSummary[],
  limit: string | undefined,
): Promise<SearchResult> {
  const search = async (text: string): Promise<SearchResult> => {
    const body = { text, limit };
    return (await callAdmin(admin, '/v1/search', { method: 'POST', body })) as SearchResult;
  };

  const text = withoutNotes(typed);
  const direct = await search(text);
  if (isAnswered(text, direct)) return direct;

  const [first, ...others] = await Promise.all((await topKeys(admin, text, limits)).map(search));
  if (first === undefined) {
    checkSearchText(text);
    // With a refusal, the text is a key with several parts, and not the client that it resembles.
    return direct.named?.refusal === undefined ? direct : withoutNamed(direct);
  }

  const matches = [first, ...others, direct].flatMap((each) => each.matches);
  // Limits with different sources can show the same text, which then names no single client.
  return { ...(others.length === 0 ? first : withoutNamed(first)), matches };
}

/** Returns whether the top keys cannot have a better match than the instance has found. */
function isAnswered(text: string, { matches, named }: SearchResult): boolean {
  const isExact = ({ matchedBy, customer }: SearchMatch): boolean =>
    matchedBy === 'label' ? customer?.label === text : matchedBy !== 'partOfLabel';
  const isId = named !== undefined && [text, `ip=${text}`].includes(named.client);
  return isId || matches.some(isExact);
}

function withoutNamed({ named: _, ...result }: SearchResult): SearchResult {
  return result;
}

/** Returns the keys that `sluice top` prints as this text, as a search accepts them. */
async function topKeys(
  admin: AdminListener,
  text: string,
  limits: readonly LimitSummary[],
): Promise<string[]> {
  // The fleet is asked only if necessary, because that involves all instances.
  for (const fleet of [false, true]) {
    const ofLimits = limits.map(async (limit) => {
      const top = await readTop(admin, limit.name, fleet);
      return top === undefined ? [] : keysShownAs(text, top).map((key) => withSource(key, limit));
    });
    const keys = new Set((await Promise.all(ofLimits)).flat());
    if (keys.size > 0) return [...keys];
  }
  return [];
}

/** Returns `undefined` if `sluice top` would fail as well, as with `--fleet` on a sole instance. */
async function readTop(
  admin: AdminListener,
  limit: string,
  fleet: boolean,
): Promise<Top | undefined> {
  const path = `/v1/top?limit=${encodeURIComponent(limit)}&count=${MAX_KEYS}&fleet=${fleet}`;
  try {
    return (await callAdmin(admin, path, { timeoutMs: FLEET_TIMEOUT_MS })) as Top;
  } catch (error) {
    if (error instanceof AdminResponseError) return undefined;
    throw error;
  }
}

/** A key with one part and without a prefix is from the first source of its limit. */
function withSource(key: string, { key: parts }: LimitSummary): string {
  const [part = '', ...otherParts] = parts;
  if (otherParts.length > 0 || key.includes('=')) return key;

  const [firstSource] = part.split('|');
  return `${firstSource}=${key}`;
}
