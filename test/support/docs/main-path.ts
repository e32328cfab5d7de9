/** The `values.yaml` that a reader of the main path has after each step. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { ROOT, readRecipe } from './markdown.ts';

export const MAIN_PATH = {
  apiKey: 'docs/guides/limit-by-api-key.md',
  redis: 'docs/guides/make-redis-highly-available.md',
  deploy: 'docs/guides/deploy-on-kubernetes.md',
  monitor: 'docs/guides/monitor-sluice.md',
  rollOut: 'docs/guides/roll-out-a-limit.md',
} as const;

/** Values of the chart, with the parts that tests read. */
export interface Values {
  readonly replicaCount?: number;
  readonly persistence?: { readonly enabled: boolean };
  readonly httpRoute?: {
    readonly parentRefs: readonly { readonly name: string; readonly namespace: string }[];
  };
  readonly config: {
    readonly routes: readonly { readonly name?: string }[];
    readonly limits: Readonly<Record<string, { readonly rate: string }>>;
    readonly redis?: object;
  };
}

function isMapping(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Merges values as Helm does: mappings are merged, and lists and scalars are replaced. */
export function mergeValues<Base extends object>(base: Base, changes: object): Base {
  const current = new Map(Object.entries(base));
  const changed = Object.entries(changes).map(([name, change]) => {
    const value = current.get(name);
    return [name, isMapping(value) && isMapping(change) ? mergeValues(value, change) : change];
  });
  return { ...base, ...Object.fromEntries(changed) };
}

const readAddition = (title: string, page: string) =>
  readRecipe(title, page, 'yaml values partial');

const gateway = readAddition('Gateway', MAIN_PATH.deploy);
const metrics = readAddition('Prometheus and Grafana', MAIN_PATH.monitor);
const shadowLimits = readAddition('1. Put the limits in shadow mode', MAIN_PATH.rollOut);
// The guide describes these two edits in words.
const enforcedLimits = shadowLimits.replaceAll(/^ *mode: shadow.*\n/gm, '');
const finishedLimits = enforcedLimits.replace(/^ *test:.*\n/m, '');

const installed: Values = parse(readRecipe('Install the chart', MAIN_PATH.deploy, 'yaml values'));
const withGateway = mergeValues(installed, parse(gateway));
const monitored = mergeValues(withGateway, parse(metrics));

export const VALUES = {
  installed,
  withGateway,
  monitored,
  inShadowMode: mergeValues(monitored, parse(shadowLimits)),
  enforced: mergeValues(monitored, parse(enforcedLimits)),
  finished: mergeValues(monitored, parse(finishedLimits)),
} as const;

/** The chart's example of the recommended setup. */
export const RECOMMENDED: Values = parse(
  readFileSync(join(ROOT, 'helm/sluice/ci/recommended-values.yaml'), 'utf8'),
);
