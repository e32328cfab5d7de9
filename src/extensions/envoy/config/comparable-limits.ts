/** Lists the limits of the service as plain data, so that instances can compare a hash of them. */
import { hasNameOfCredential } from '../../../config/secrets/secret-names.ts';
import type { DescriptorConfig, DomainConfig } from './limit-tree.ts';

/** Yields each domain and each descriptor, without the values that seem to be credentials. */
export function* comparableLimits(domains: readonly DomainConfig[]): Generator<unknown> {
  // An xDS server may send the domains in any order.
  const sorted = domains.toSorted((a, b) => (a.domain < b.domain ? -1 : 1));
  for (const { domain, descriptors } of sorted) {
    yield domain;
    yield* comparableDescriptors(descriptors, 0);
  }
}

function* comparableDescriptors(
  all: readonly DescriptorConfig[],
  depth: number,
): Generator<unknown> {
  for (const { descriptors, value, ...rule } of all) {
    // The value of Envoy's `generic_key` is a constant in the configuration of a route.
    const isSecret =
      rule.key !== 'generic_key' && hasNameOfCredential({ kind: 'header', name: rule.key });
    yield { ...rule, depth, value: isSecret ? undefined : value };
    yield* comparableDescriptors(descriptors, depth + 1);
  }
}
