/** Checks that the fleet is not too large for its sharing strategies. */
import { warningIfOutgrown } from '../../base/vocabulary/fleet-sizes.ts';
import { formatAddress } from '../addresses/address.ts';
import { parseHostList } from '../addresses/host-list.ts';
import { sharingOf } from '../config.ts';
import type { ValidationContext } from './validation-context.ts';
import { warner } from './validation-context.ts';

/** A setting that reveals how many instances the fleet has at least. */
interface StatedSize {
  readonly path: string;
  readonly instances: number;
}

/**
 * Warns once for each strategy of a limit that is too small for the fleet. With discovery through
 * DNS or a registry, only running instances know the size, and warn in their log.
 */
export function checkFleetSize(context: ValidationContext): void {
  const [largest] = statedSizes(context).toSorted((a, b) => b.instances - a.instances);
  if (largest === undefined) return;

  const { file } = context;
  const used = new Set(file.limits.values().map((limit) => sharingOf(limit, file)));
  for (const sharing of used) {
    const warning = warningIfOutgrown(sharing, largest.instances);
    if (warning === undefined) continue;

    const message = `with ${largest.instances} instances, ${warning.message}`;
    warner(context, 'large-fleet').atKey(largest.path, message, warning.hint);
  }
}

function statedSizes({ file: { peers, redis }, pem }: ValidationContext): readonly StatedSize[] {
  const sizes: StatedSize[] = [];
  if (redis !== undefined) sizes.push({ path: 'redis/instances', instances: redis.instances });

  const hosts = peers?.discovery.hosts;
  if (hosts !== undefined) {
    const addresses = new Set(hosts.map(formatAddress));
    sizes.push({ path: 'peers/discovery/hosts', instances: addresses.size });
  }

  const file = peers?.discovery.file;
  const list = file === undefined ? undefined : pem.readList(file);
  if (list !== undefined && 'text' in list) {
    const { addresses } = parseHostList(list.text);
    sizes.push({ path: 'peers/discovery/file', instances: addresses.length });
  }
  return sizes;
}
