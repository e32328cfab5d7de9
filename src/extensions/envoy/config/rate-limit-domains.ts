/** Reads the YAML files in which envoyproxy/ratelimit has its limits, one domain in each file. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isBug, reasonOf, SluiceError } from '../../../base/errors.ts';
import { readTextFile } from '../../../base/text/text-file.ts';
import type { Fields } from './domain-yaml.ts';
import { KeyBudget, parseDomainYaml } from './domain-yaml.ts';
import type { DescriptorConfig, DomainConfig, RateLimit } from './limit-tree.ts';
import { LimitTree, UNITS } from './limit-tree.ts';

/** Kubernetes has the files of a ConfigMap a second time in hidden directories. */
const HIDDEN_PATH = /(?:^|[/\\])\./;
/** A whole ConfigMap holds at most 1 MiB. */
const MAX_FILE_BYTES = 8 * 1024 * 1024;

/**
 * Reads the limits in a directory of configuration files for envoyproxy/ratelimit.
 *
 * @param merge whether several files may have the same domain
 * @throws SluiceError with one line, which names the file
 */
export function readDomainFiles(directory: string, merge: boolean): readonly DomainConfig[] {
  const domains: DomainConfig[] = [];
  const tree = new LimitTree([], merge);
  const budget = new KeyBudget();
  let name = directory;
  try {
    for (name of readdirSync(directory, { recursive: true, encoding: 'utf8' }).sort()) {
      const file = join(directory, name);
      if (HIDDEN_PATH.test(name) || !statSync(file).isFile()) continue;

      const domain = readDomain(parseDomainYaml(readTextFile(file, MAX_FILE_BYTES), budget));
      tree.add(domain, merge);
      domains.push(domain);
    }
  } catch (error) {
    if (isBug(error)) throw error;
    const reason = reasonOf(error).replace(/:$/, '');
    throw new SluiceError('SLUICE_CONFIG_INVALID', `${name}: ${reason}`);
  }
  return domains;
}

function readDomain(fields: Fields): DomainConfig {
  return {
    domain: fields.text('domain') ?? '',
    descriptors: fields.list('descriptors', readDescriptor),
  };
}

function readDescriptor(fields: Fields): DescriptorConfig {
  const limit = fields.map('rate_limit');
  return {
    key: fields.text('key') ?? '',
    value: fields.text('value') ?? '',
    limit: limit && readLimit(limit),
    descriptors: fields.list('descriptors', readDescriptor),
    shadow: fields.isOn('shadow_mode'),
    quota: fields.isOn('quota_mode'),
    detailedMetric: fields.isOn('detailed_metric'),
    valueToMetric: fields.isOn('value_to_metric'),
    shareThreshold: fields.isOn('share_threshold'),
  };
}

function readLimit(fields: Fields): RateLimit {
  return {
    units: fields.number('requests_per_unit') ?? 0,
    unit: UNITS.indexOf(fields.text('unit')?.toUpperCase() || 'UNKNOWN'),
    multiplier: fields.number('unit_multiplier') ?? 1,
    isUnlimited: fields.isOn('unlimited'),
    name: fields.text('name') ?? '',
    replaces: fields.list('replaces', (replaced) => replaced.text('name') ?? ''),
  };
}
