/** Decides which configuration file a command reads. */
import { existsSync } from 'node:fs';
import { usageError } from './program.ts';

/** The file that a command reads from the working directory if it names none. */
const DEFAULT_FILE = 'sluice.yaml';

/**
 * Returns the configuration file that the argument or `--config` names, or else the default file if
 * it exists.
 * @throws SluiceError SLUICE_USAGE if both name a file, or if the name is empty
 */
export function findConfigFile(
  argument: string | undefined,
  configFlag: string | undefined,
): string | undefined {
  if (argument !== undefined && configFlag !== undefined) {
    throw usageError(`two configuration files: ${argument} and --config ${configFlag} (give one)`);
  }

  const named = argument ?? configFlag;
  if (named === '') throw usageError('the name of the configuration file is empty');
  if (named !== undefined) return named;
  return existsSync(DEFAULT_FILE) ? DEFAULT_FILE : undefined;
}

/**
 * Like {@link findConfigFile}, for commands that need a file. If there is none, it prints an error.
 * @param usage shows how to name a file, such as `sluice check FILE`
 */
export function requireConfigFile(
  argument: string | undefined,
  configFlag: string | undefined,
  usage: string,
): string | undefined {
  const file = findConfigFile(argument, configFlag);
  if (file === undefined) {
    const problem = `${DEFAULT_FILE} does not exist in the working directory`;
    process.stderr.write(`sluice: ${problem} (name a file: ${usage})\n`);
  }
  return file;
}
