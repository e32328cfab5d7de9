/** Loads the configuration of a command, and shows its errors on standard error. */
import type { Config } from '../config/config.ts';
import { formatConfigError } from '../config/config-errors.ts';
import type { ListenerFlags } from '../config/load-config.ts';
import type { QuickResult } from '../config/quick-config.ts';
import type { FlagSource } from '../runtime/config-source.ts';
import { loadFromFile, loadFromFlags } from '../runtime/config-source.ts';

/** Loads a configuration file. If it has errors, prints them and returns undefined. */
export function configFromFile(
  file: string,
  flags: ListenerFlags = {},
): Extract<ReturnType<typeof loadFromFile>, { config: Config }> | undefined {
  const result = loadFromFile(file, process.env, flags);
  if ('config' in result) return result;
  process.stderr.write(`${result.errors.map(formatConfigError).join('\n')}\n`);
  return undefined;
}

/** Builds a configuration from flags. If they have errors, prints them and returns undefined. */
export function configFromFlags(
  flags: FlagSource,
): Extract<QuickResult, { config: Config }> | undefined {
  const result = loadFromFlags(flags);
  if ('config' in result) return result;
  process.stderr.write(result.errors.map((error) => `sluice: ${error}\n`).join(''));
  return undefined;
}
