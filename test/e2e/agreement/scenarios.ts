/** Draws scenarios: a valid configuration that combines features, and the requests for it. */
import fc from 'fast-check';
import { stringify } from 'yaml';
import { validateConfig } from '../../../src/config/load-config.ts';
import { drawnLimits, sometimes } from './drawn-limits.ts';
import type { RequestStep } from './drawn-requests.ts';
import { drawnSteps } from './drawn-requests.ts';
import type { Settings } from './settings.ts';
import { fileOf, REROUTED, withOnly } from './settings.ts';

export interface AgreementScenario {
  readonly settings: Settings;
  readonly steps: readonly RequestStep[];
}

const MAX_LIMITS = 3;
const MAX_STEPS = 30;

/** The `block` and `exempt` of the configuration. */
const DRAWN_LISTS = {
  exempt: sometimes(20, ['192.0.2.2']),
  block: sometimes(20, ['192.0.2.3'], ['header:user-agent=*GPTBot*']),
};

const drawnUses = fc.record({
  limit: drawnLimits,
  otherwise: sometimes(15, 'without a limit', 'with a limit'),
  limitOfOtherwise: drawnLimits,
});

/** Removes the properties that are undefined, which a configuration file cannot have. */
function written<T>(drawn: unknown): T {
  return JSON.parse(JSON.stringify(drawn));
}

/** The results of {@link repaired}, because every law draws the same settings. */
const repairs = new Map<string, Settings | undefined>();

/** Draws valid settings. The limits are called `a`, `b`, …, and that of an `otherwise` `a2`. */
export const drawnSettings: fc.Arbitrary<Settings> = fc
  .tuple(fc.array(drawnUses, { minLength: 1, maxLength: MAX_LIMITS }), fc.record(DRAWN_LISTS))
  .map(([drawn, lists]) => {
    const limits: Record<string, unknown> = {};
    const uses = drawn.map(({ limit, otherwise, limitOfOtherwise }, index) => {
      const name = 'abc'.charAt(index);
      limits[name] = limit;
      limits[`${name}2`] = limitOfOtherwise;
      const own = otherwise === 'with a limit' ? [`${name}2`] : [];
      return {
        limit: name,
        otherwise: otherwise && { respond: { status: REROUTED }, limits: own },
      };
    });
    const id = JSON.stringify({ limits, uses, ...lists });
    if (!repairs.has(id)) repairs.set(id, repaired(JSON.parse(id)));
    return repairs.get(id);
  })
  .filter((settings) => settings !== undefined);

/**
 * Removes the settings that the validation rejects, so that this test repeats none of its rules.
 * Returns undefined if no error names a setting that can be removed.
 */
function repaired(drawn: Settings): Settings | undefined {
  const settings = withOnly(drawn, () => true);
  const result = validateConfig(fileOf(settings), 'scenario');
  if ('config' in result) return settings;

  let fewer = settings;
  for (const { path } of result.errors) fewer = withoutSetting(fewer, path) ?? fewer;
  return fewer === settings ? undefined : repaired(fewer);
}

/** Removes the setting of a limit, or the `otherwise`, that contains the path of an error. */
function withoutSetting(settings: Settings, path: string): Settings | undefined {
  const [, name = '', setting = ''] = /^limits\/(\w+)\/(\w+)/.exec(path) ?? [];
  const limit = settings.limits[name];
  if (limit !== undefined && setting in limit && setting !== 'key' && setting !== 'rate') {
    const limits = { ...settings.limits, [name]: { ...limit, [setting]: undefined } };
    return written({ ...settings, limits });
  }

  const index = Number(/^routes\/\d+\/limits\/(\d+)/.exec(path)?.[1]);
  const use = settings.uses[index];
  if (use?.otherwise === undefined) return undefined;
  return { ...settings, uses: settings.uses.with(index, { limit: use.limit }) };
}

/** Draws scenarios, which fast-check prints as a configuration file and a list of requests. */
export const scenarios: fc.Arbitrary<AgreementScenario> = fc
  .tuple(drawnSettings, fc.array(drawnSteps, { minLength: 1, maxLength: MAX_STEPS, size: 'max' }))
  .map(([settings, steps]) => {
    const scenario = { settings, steps: written<RequestStep[]>(steps) };
    return { ...scenario, [fc.toStringMethod]: () => printed(scenario) };
  });

function printed({ settings, steps }: AgreementScenario): string {
  const lines = steps.map((step) => JSON.stringify(step));
  return `\n${stringify(fileOf(settings))}\n${lines.join('\n')}\n`;
}
