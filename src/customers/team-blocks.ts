/**
 * Finds the teams of a request while some team is blocked.
 *
 * The block of a team is as strong as a block of each of its keys. It therefore does not rely on
 * the customer that a request is identified as. That customer comes from one place in the request,
 * whereas an application may also accept the key in another header or in the query, and may still
 * accept a key whose record has expired.
 */
import type { Config, KeySource } from '../config/config.ts';
import { identifiesClient } from '../config/keys/key-sources.ts';
import type { ClientReader } from './client-id.ts';
import { blockId, idPrefixOf, kindOfClient, readerLike } from './client-id.ts';
import { idInUse } from './key-ids.ts';
import type { Records } from './records/records.ts';
import { TEAM_TAG, teamId } from './records/team-id.ts';

/** What {@link kindOfClient} returns for the ID of a team. */
export const TEAM_KIND = kindOfClient(TEAM_TAG);

/** How to find the teams of a request. */
export interface TeamSearch {
  /** Returns the IDs of the teams of all customers whose keys a request contains. */
  readonly read: ClientReader;
  /** The kinds of clients that `read` searches for, such as `credential` or `jwt:sub`. */
  readonly kinds: readonly string[];
}

/** @param customers the sources in the setting `customers` */
export function teamSearchOf(customers: readonly KeySource[], records: Records): TeamSearch {
  const sources = customers.filter((source) => source.kind === 'ip' || identifiesClient(source));
  const prefixes = [...new Set(sources.map(idPrefixOf))];
  const readers = prefixes.map((client) => readerLike({ kind: 'block', client }));

  const read: ClientReader = (request, identity) => {
    const teams: string[] = [];
    for (const readClients of readers) {
      for (const client of readClients(request, identity)) {
        const id = typeof client === 'string' ? client : idInUse(client.ids, records);
        const team = teamIdOf(id, records);
        if (team !== undefined) teams.push(team);
      }
    }
    return teams;
  };
  return { read, kinds: prefixes.map(kindOfClient) };
}

/** Returns the ID of a customer's team, even if the customer has expired. */
export function teamIdOf(client: string, records: Records): string | undefined {
  const team = records.customerEvenIfExpired(client)?.team;
  return team === undefined ? undefined : teamId(team);
}

/** The IDs in each `block` setting, so that an import does not compute them for each customer. */
const idsInFile = new WeakMap<Config['block'], ReadonlySet<string>>();

/** Returns the ID of a customer's team if a record or the configuration file blocks that team. */
export function blockedTeamOf(
  client: string,
  records: Records,
  { block }: Pick<Config, 'block'>,
): string | undefined {
  const team = teamIdOf(client, records);
  if (team === undefined || records.ofClient('block', team) !== undefined) return team;

  const inFile = idsInFile.get(block) ?? new Set(block.map(blockId));
  idsInFile.set(block, inFile);
  return inFile.has(team) ? team : undefined;
}
