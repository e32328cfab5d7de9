/** Runs commands of `sluice` inside the test process, for a tenth of the CPU time of a process. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { Readable } from 'node:stream';
import manifest from '../../../package.json' with { type: 'json' };
import { commandLine } from '../../../src/cli/command-line.ts';
import type { Exit } from '../../../src/cli/flags.ts';
import { runArguments } from '../../../src/cli/program.ts';
import type { ChildProcessOptions, CommandResult } from './gateway-process.ts';

/** What a command has in place of a process of its own. */
interface Surroundings {
  readonly argv: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly stdin: Readable;
  readonly output: { stdout: string; stderr: string };
}

/** Commands may run at the same time, and the test runner writes to the same streams. */
const current = new AsyncLocalStorage<Surroundings>();

for (const name of ['argv', 'env', 'stdin'] as const) {
  // Node.js opens standard input in a getter, on its first use.
  const { get, value } = Object.getOwnPropertyDescriptor(process, name) ?? {};
  Object.defineProperty(process, name, {
    get: () => current.getStore()?.[name] ?? value ?? get?.call(process),
  });
}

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
 * Runs `sluice ARGS` until it exits. Use `runSluice` instead if `run` would start an instance, or
 * if a test needs signals, options of Node.js or another working directory. Each command also keeps
 * one test with `runSluice`, which runs the bundle.
 */
export function runInProcess(
  args: readonly string[],
  { env, input = '' }: Pick<ChildProcessOptions, 'env'> & { readonly input?: string } = {},
): Promise<CommandResult> {
  const output = { stdout: '', stderr: '' };
  const { promise, resolve, reject } = Promise.withResolvers<CommandResult>();
  // Unlike `process.exit`, this function returns, so only its first call counts.
  const exit = ((code: number) => resolve({ code, ...output })) as Exit;
  const run = () => runArguments(commandLine(manifest.version, exit), args, exit);

  const surroundings = {
    argv: [process.execPath, 'sluice', ...args],
    env: { ...process.env, ...env },
    stdin: Readable.from([Buffer.from(input)]),
    output,
  };
  current.run(surroundings, run).then(() => exit(0), reject);
  return promise;
}
