/** Loads configurations for commands. If one has errors, prints them and returns undefined. */
import type { Config } from '../config/config.ts';
import { formatConfigError } from '../config/config-errors.ts';
import type { ListenerFlags } from '../config/load-config.ts';
import { loadConfigFile } from '../config/load-config.ts';
import type { QuickFlags, QuickResult } from '../config/quick-config.ts';
import { quickConfig } from '../config/quick-config.ts';

export function configFromFile(
  file: string,
  flags: ListenerFlags = {},
): Extract<ReturnType<typeof loadConfigFile>, { config: Config }> | undefined {
  const result = loadConfigFile(file, process.env, flags);
  if ('config' in result) return result;
  process.stderr.write(`${result.errors.map(formatConfigError).join('\n')}\n`);
  return undefined;
}

export function configFromFlags(
  flags: QuickFlags,
): Extract<QuickResult, { config: Config }> | undefined {
  const result = quickConfig(flags);
  if ('config' in result) return result;
  process.stderr.write(result.errors.map((error) => `sluice: ${error}\n`).join(''));
  return undefined;
}
