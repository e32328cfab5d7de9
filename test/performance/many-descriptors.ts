/** Creates large configurations of the rate limit service that Envoy calls. */
import type { DescriptorConfig } from '../../src/extensions/envoy/config/limit-tree.ts';
import { UNITS } from '../../src/extensions/envoy/config/limit-tree.ts';

/** Returns one descriptor with an hourly limit for each of `count` clients: `c0`, `c1` and so on. */
export function descriptorsOfClients(count: number): DescriptorConfig[] {
  return Array.from({ length: count }, (_, i) => ({
    key: 'client',
    value: `c${i}`,
    limit: {
      units: i,
      unit: UNITS.indexOf('HOUR'),
      multiplier: 1,
      isUnlimited: false,
      name: '',
      replaces: [],
    },
    descriptors: [],
    shadow: false,
    quota: false,
    detailedMetric: false,
    valueToMetric: false,
    shareThreshold: false,
  }));
}
