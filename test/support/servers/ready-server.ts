/** Runs a server process for a test, from its start until its disposal. */

import { rmSync } from 'node:fs';
import { end, hasEnded, spawnOwned } from '../machine/child.ts';
import { eventually } from '../time/eventually.ts';
import { PATIENCE_MS } from '../time/patience.ts';

export interface ReadyServerOptions {
  /** For error messages. */
  readonly name: string;
  readonly program: string;
  readonly args: readonly string[];
  /** Working directory, which is removed when the server stops. */
  readonly dir: string;
  /** Added to the environment of this process. */
  readonly env?: Readonly<Record<string, string>>;
  readonly ready: () => Promise<boolean>;
  /** Default `PATIENCE_MS`. */
  readonly withinMs?: number;
  /** Default SIGKILL. */
  readonly stopSignal?: NodeJS.Signals;
}

const POLL_INTERVAL_MS = 20;

/**
 * Starts a server process and waits until it is ready. Rejects with the end of its log if it exits
 * or times out.
 */
export async function startReadyServer(options: ReadyServerOptions): Promise<AsyncDisposable> {
  const { name, program, args, dir, env, ready, withinMs = PATIENCE_MS, stopSignal } = options;
  const child = spawnOwned(program, args, {
    cwd: dir,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let log = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', (text: string) => {
      log = (log + text).slice(-4_000);
    });
  }
  const dispose = async (): Promise<void> => {
    await end(child, stopSignal ?? 'SIGKILL', 5_000);
    // The workers of a killed server keep its pipes open, and with them this process.
    child.stdout?.destroy();
    child.stderr?.destroy();
    rmSync(dir, { recursive: true, force: true });
  };
  let isReady = false;
  const isReadyOrEnded = async (): Promise<boolean> => {
    isReady = await ready().catch(() => false);
    return isReady || hasEnded(child);
  };
  const wait = { within: withinMs, every: POLL_INTERVAL_MS };
  await eventually(`${name} is ready`, isReadyOrEnded, wait).catch(() => {});
  if (!isReady) {
    await dispose();
    throw new Error(`${name} did not become ready; its log ends: ${log.trim()}`);
  }
  return { [Symbol.asyncDispose]: dispose };
}

/** Whether this URL responds with 2xx. */
export async function respondsOk(url: string): Promise<boolean> {
  return (await fetch(url)).ok;
}
