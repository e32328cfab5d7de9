/** Chooses the key that says best who has sent a request. */
import type { KeySource } from '../config/config.ts';
import type { AppliedLimit } from './applied-limit.ts';
import type { Demand } from './demands.ts';

/** How well the key of a limit identifies a client. A higher number is better. */
const RANKS = { nobody: 0, address: 1, partOfClient: 2, client: 3 } as const;

/** Matches the names of fields that say what is requested, and not by whom. */
const ABOUT_REQUEST = /model|^(?:user-agent|accept|content-type|origin|referer)/i;

/** Returns how well a key with these parts identifies a client, for {@link clientKeyOf}. */
export function clientRankOf(parts: readonly (readonly KeySource[])[]): number {
  const naming = parts.filter((sources) => sources.some(namesClient));
  if (naming.length === parts.length) return RANKS.client;
  if (naming.length > 0) return RANKS.partOfClient;

  const isAddress = parts.flat().every(({ kind }) => kind === 'ip');
  return isAddress ? RANKS.address : RANKS.nobody;
}

function namesClient(source: KeySource): boolean {
  return 'name' in source ? !ABOUT_REQUEST.test(source.name) : source.kind === 'certificate';
}

/**
 * Returns the demand whose key identifies the client best, or the first of several equal demands.
 * Returns undefined if all keys are shared by clients, as `global`, a path and a model are.
 */
export function clientKeyOf(limits: readonly AppliedLimit[]): Demand | undefined {
  let best: Demand | undefined;
  for (const { demand } of limits) {
    if (demand.limit.clientRank > (best?.limit.clientRank ?? RANKS.nobody)) best = demand;
  }
  return best;
}
