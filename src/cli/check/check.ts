/** `sluice check`: validates a configuration file without running it. */

import { isMap } from 'yaml';
import { plural } from '../../base/text/plural.ts';
import { shellWord } from '../../base/text/shell-word.ts';
import { waits } from '../../config/checks/check-waiting.ts';
import { ConfigErrorList, formatConfigError, formatWarning } from '../../config/config-errors.ts';
import type { Env } from '../../config/reading/env-references.ts';
import { yamlSource } from '../../config/reading/yaml-source.ts';
import { fileSettings } from '../../config/schema/file.ts';
import { loadFromFile } from '../../runtime/config-source.ts';
import { requireConfigFile } from '../find-config-file.ts';
import { print } from '../program.ts';

/** The top-level keys that exist both in a configuration and in the values of the Helm chart. */
const KEYS_SHARED_WITH_CHART = ['redis', 'tls'];

/** The flags of `sluice check`. */
export interface CheckFlags {
  readonly config?: string;
  /** Whether a warning fails the check. */
  readonly strict?: boolean;
}

/**
 * Prints all errors and warnings, or a summary of a valid file. Returns the exit code.
 * @throws SluiceError SLUICE_USAGE if arguments contradict each other
 */
export async function checkCommand(
  argument: string | undefined,
  flags: CheckFlags,
): Promise<number> {
  const file = requireConfigFile(argument, flags.config, 'sluice check FILE');
  if (file === undefined) return 1;

  const { lines, exitCode } = checkFile(file, process.env, flags);
  const text = `${lines.join('\n')}\n`;
  if (exitCode === 0) await print(text);
  else process.stderr.write(text);
  return exitCode;
}

/**
 * Checks a configuration file. Never throws.
 * @returns the output and the exit code
 */
export function checkFile(
  file: string,
  env: Env,
  { strict }: CheckFlags = {},
): { readonly lines: readonly string[]; readonly exitCode: 0 | 1 } {
  const result = loadFromFile(file, env);
  if ('errors' in result) {
    const { errors, text } = result;
    const hasUnknownKeys = errors.some(({ code }) => code === 'unknown-key');
    if (hasUnknownKeys && text !== undefined && isChartValues(text)) {
      return { lines: [chartValuesError(file)], exitCode: 1 };
    }
    return {
      lines: [...errors.map(formatConfigError), `${file}: ${plural(errors.length, 'error')}`],
      exitCode: 1,
    };
  }

  const { config, warnings } = result;
  if (strict && warnings.length > 0) {
    const summary = `${file}: ${plural(warnings.length, 'warning')}, which --strict does not allow`;
    return { lines: [...warnings.map(formatWarning), summary], exitCode: 1 };
  }

  const { upstreams, routes, limits } = config;
  const parts = [
    plural(routes.length, 'route'),
    plural(limits.size, 'limit'),
    plural(upstreams.size, 'upstream'),
  ];
  if (warnings.length > 0) parts.push(plural(warnings.length, 'warning'));

  const waiting = [...limits.values()].filter(waits).length;
  const queues = waiting === 0 ? '' : ` (${plural(waiting, 'limit')} with a queue)`;
  return {
    lines: [...warnings.map(formatWarning), `${file}: ok, ${parts.join(', ')}${queues}`],
    exitCode: 0,
  };
}

/**
 * Returns whether a YAML document contains values for the Helm chart. A single top-level setting
 * such as `routes` makes it a configuration, whose errors must not be hidden.
 */
function isChartValues(text: string): boolean {
  const { root } = yamlSource(text, {}, new ConfigErrorList(''));
  if (!isMap(root)) return false;

  const hasSetting = Object.keys(fileSettings.settings).some(
    (key) => root.has(key) && !KEYS_SHARED_WITH_CHART.includes(key),
  );
  return !hasSetting && (isMap(root.get('config')) || root.has('replicaCount'));
}

function chartValuesError(file: string): string {
  return (
    `${file}: this file contains values for the Helm chart, not a Sluice configuration ` +
    `(check it with: helm template sluice helm/sluice -f ${shellWord(file)} > /dev/null)`
  );
}
