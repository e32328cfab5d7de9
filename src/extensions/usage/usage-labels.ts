/**
 * Finds the labels of the keys in a usage list. The record of an expired customer is purged after
 * 30 days, which can be before its last month is exported, so Redis keeps its label for longer.
 */
import type { AdminDeps } from '../../admin/admin-deps.ts';
import { pagesOf, yieldingPages } from '../../base/pages.ts';
import { DAY_MS } from '../../base/units.ts';
import type { LimitConfig } from '../../config/config.ts';
import { customersOf } from '../../config/config.ts';
import type { KeySource } from '../../config/keys/key-sources.ts';
import { clientsIn, teamIn } from '../../customers/key-owners.ts';
import { hasExpired, RECORDS_PER_ITERATION } from '../../customers/records/record-replica.ts';
import type { Records } from '../../customers/records/records.ts';
import { loadScript } from '../../redis/lua-script.ts';
import type { UsageOptions } from './usage-losses.ts';
import { LABEL_PREFIX } from './usage-tables.ts';

/** The month in which a customer expires is kept for 100 days after its end. */
const LABEL_LIFETIME_MS = 132 * DAY_MS;
const LABELS_PER_CALL = 500;
/** Finding the customers of this many keys takes a few milliseconds. */
const KEYS_PER_ITERATION = 250;

/** The labels of expired customers. Methods throw a StoreError if Redis is unavailable. */
export class ExpiredLabels {
  readonly #options: UsageOptions;
  readonly #script = loadScript('usage_labels');

  constructor(options: UsageOptions) {
    this.#options = options;
  }

  /** Stores the label of each expired customer that still has a record. */
  async store(records: Records): Promise<void> {
    const { runner, keys, clock } = this.#options;
    const all = records.clientsWith('customer');
    for await (const clients of yieldingPages(clock, all, RECORDS_PER_ITERATION)) {
      const expired = clients.flatMap((client) => {
        const customer = records.customerEvenIfExpired(client);
        if (customer?.label === undefined || !hasExpired(customer, clock)) return [];
        return { client, label: customer.label };
      });
      for (const page of pagesOf(expired, LABELS_PER_CALL)) {
        const redisKeys = page.map(({ client }) => keys.usageLabel(client));
        const args = page.flatMap(({ client, label }) => [label, LABEL_PREFIX + client]);
        const expiresAt = Math.floor(clock.now()) + LABEL_LIFETIME_MS;
        await runner.run(this.#script, [...redisKeys, keys.usageExpiries], [expiresAt, ...args]);
      }
    }
  }

  /** Returns the stored labels of these clients, by client. */
  async read(clients: Iterable<string>): Promise<Map<string, string>> {
    const { runner, keys } = this.#options;
    const found = new Map<string, string>();
    for (const page of pagesOf(clients, LABELS_PER_CALL)) {
      const read = () => runner.run(this.#script, page.map(keys.usageLabel), []);
      const labels = (await read().catch(read)) as string[];
      for (const [i, client] of page.entries()) if (labels[i]) found.set(client, labels[i]);
    }
    return found;
  }
}

/**
 * Returns a function that finds the labels of keys, by key.
 *
 * @param limit is undefined for a former limit, whose keys are taken for customers or teams
 */
export function labelLookup(
  limit: LimitConfig | undefined,
  expired: Pick<ExpiredLabels, 'read'>,
  { records, clock, config }: AdminDeps,
): (keys: readonly string[]) => Promise<Map<string, string>> {
  const parts: readonly (readonly KeySource[])[] = limit?.key ?? [customersOf(config()) ?? []];
  const teamOf = (key: string): string | undefined => {
    if (limit !== undefined) return teamIn(key, parts);
    return records.teams.plansOf(key).length > 0 || records.teams.withKey(key) ? key : undefined;
  };

  return async (keys) => {
    const labels = new Map<string, string>();
    const withoutRecord: (readonly [key: string, client: string])[] = [];
    for await (const page of yieldingPages(clock, keys, KEYS_PER_ITERATION)) {
      for (const key of page) {
        const clients = clientsIn(key, parts);
        const [owner] = clients.flatMap((client) => records.customerEvenIfExpired(client) ?? []);
        const team = teamOf(key);
        const ofTeam = team && (records.teams.withKey(team)?.label ?? records.teams.nameOf(team));
        labels.set(key, owner?.label ?? ofTeam ?? '');
        if (owner !== undefined) continue;

        // A removed customer has no label, even if it had expired before.
        const purged = clients.filter((client) => !records.isDeleted({ kind: 'customer', client }));
        withoutRecord.push(...purged.map((client) => [key, client] as const));
      }
    }

    const stored = await expired.read(withoutRecord.map(([, client]) => client));
    for (const [key, client] of withoutRecord) {
      const label = stored.get(client);
      if (label !== undefined) labels.set(key, label);
    }
    return labels;
  };
}

/** Returns the labels of customers, by their IDs. A removed customer has none. */
export async function customerLabels(
  clients: readonly string[],
  expired: Pick<ExpiredLabels, 'read'>,
  records: Records,
): Promise<Map<string, string>> {
  const purged = clients.filter(
    (client) =>
      records.customerEvenIfExpired(client) === undefined &&
      !records.isDeleted({ kind: 'customer', client }),
  );
  const labels = await expired.read(purged);
  for (const client of clients) {
    const label = records.customerEvenIfExpired(client)?.label;
    if (label !== undefined) labels.set(client, label);
  }
  return labels;
}
