/** Runs Sluice in a pseudo-terminal. */
import { end, spawnOwned } from '../machine/child.ts';
import { MAIN_FILE } from './gateway-process.ts';

/** A running command, and what its terminal has received. */
export interface Terminal {
  readonly output: () => string;
  readonly code: () => number | null;
  write(text: string): void;
  /** Sends the signal to the command itself. */
  signal(name: NodeJS.Signals): void;
  stop(): Promise<unknown>;
}

/** `sluice ARGS` in a pseudo-terminal of `script` (util-linux). */
export function inTerminal(
  args: readonly string[],
  rows: number,
  columns: number,
  env: NodeJS.ProcessEnv,
): Terminal {
  const command =
    `stty rows ${rows} cols ${columns}; echo pid $$; ` +
    `exec '${process.execPath}' '${MAIN_FILE}' ${args.join(' ')}`;
  const child = spawnOwned('script', ['-qfec', command, '/dev/null'], {
    stdio: ['pipe', 'pipe', 'pipe'],
    env: { ...process.env, SLUICE_WARM_UP: 'off', ...env, TERM: 'xterm' },
  });
  const all = collected(child.stdout);
  const pid = (): number => Number(/pid (\d+)/.exec(all())?.[1]);
  return {
    output: () => all().replace(/^pid \d+\r\r?\n/, ''),
    code: () => child.exitCode,
    write: (text) => void child.stdin?.write(text),
    signal: (name) => void process.kill(pid(), name),
    stop: () => end(child, 'SIGTERM', 5_000),
  };
}

/** Returns a function that returns all that the stream has emitted. */
export function collected(stream: NodeJS.ReadableStream | null): () => string {
  let text = '';
  stream?.setEncoding('utf8').on('data', (piece: string) => {
    text += piece;
  });
  return () => text;
}
