import { join } from 'node:path';
import type {
  ChildProcessOptions,
  CommandResult,
} from '../../test/support/instances/gateway-process.ts';
import { runSluice } from '../../test/support/instances/gateway-process.ts';

/** Runs `npm run -s lab -- …` until it exits. */
export function runLab(
  args: readonly string[],
  options: Pick<ChildProcessOptions, 'env'> = {},
): Promise<CommandResult> {
  return runSluice(args, {
    ...options,
    program: [process.execPath, join(import.meta.dirname, 'main.ts')],
  });
}
