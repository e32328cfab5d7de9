/** Runs commands of `sluice` inside the test process, for a tenth of the CPU time of a process. */
import { AsyncLocalStorage } from 'node:async_hooks';
import manifest from '../../../package.json' with { type: 'json' };
import { commandLine } from '../../../src/cli/command-line.ts';
import type { Exit } from '../../../src/cli/flags.ts';
import { runArguments } from '../../../src/cli/program.ts';
import type { ChildProcessOptions, CommandResult } from './gateway-process.ts';

/** What a command has in place of a process of its own. */
interface Surroundings {
  readonly env: NodeJS.ProcessEnv;
  readonly output: { stdout: string; stderr: string };
}

/** Commands may run at the same time, and the test runner writes to the same streams. */
const current = new AsyncLocalStorage<Surroundings>();

const ownEnv = process.env;
Object.defineProperty(process, 'env', { get: () => current.getStore()?.env ?? ownEnv });

for (const name of ['stdout', 'stderr'] as const) {
  const stream = process[name];
  const write = stream.write.bind(stream);
  stream.write = (...args: [string | Uint8Array, ...unknown[]]): boolean => {
    const output = current.getStore()?.output;
    if (output === undefined) return Reflect.apply(write, undefined, args);

    output[name] += Buffer.from(args[0]).toString();
    const onWritten = args.at(-1);
    if (typeof onWritten === 'function') process.nextTick(onWritten);
    return true;
  };
}

/**
 * Runs `sluice ARGS` until it exits. Use `runSluice` instead for `run`, and if a test needs signals,
 * standard input or another working directory. Each command also keeps one test with `runSluice`,
 * which runs the bundle.
 */
export function runInProcess(
  args: readonly string[],
  { env }: Pick<ChildProcessOptions, 'env'> = {},
): Promise<CommandResult> {
  const output = { stdout: '', stderr: '' };
  const { promise, resolve, reject } = Promise.withResolvers<CommandResult>();
  // Unlike `process.exit`, this function returns, so only its first call counts.
  const exit = ((code: number) => resolve({ code, ...output })) as Exit;
  const run = () => runArguments(commandLine(manifest.version, exit), args, exit);

  current.run({ env: { ...ownEnv, ...env }, output }, run).then(() => exit(0), reject);
  return promise;
}
