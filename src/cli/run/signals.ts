/** Turns the signals of the process into requests to stop or reload, also under npm and npx. */
import { existsSync, readFileSync } from 'node:fs';
import type { Clock } from '../../base/clock.ts';

const STOP_SIGNALS = ['SIGTERM', 'SIGINT'] as const;

type StopSignal = (typeof STOP_SIGNALS)[number];

/** By convention, 128 plus the number of the signal. */
export const EXIT_CODES: Readonly<Record<StopSignal, number>> = { SIGTERM: 143, SIGINT: 130 };

/**
 * A terminal signals the whole process group, and npm forwards what it receives: one Ctrl-C arrives
 * twice.
 */
const SAME_SIGNAL_MS = 1_000;

/** How soon the end of npm's shell is noticed. */
const SHELL_CHECK_MS = 250;

/**
 * Lets SIGTERM and SIGINT end the process until {@link listenForSignals} takes over. That is the
 * default, except for the first process of a container: the kernel drops the signals for which it
 * has no listener, and the container would run until it is killed.
 */
export function exitOnEarlySignals(): void {
  if (process.pid !== 1) return;

  for (const signal of STOP_SIGNALS) process.on(signal, exitBySignal);
}

function exitBySignal(signal: StopSignal): never {
  // biome-ignore lint/plugin: this replaces the default action of the signal
  process.exit(EXIT_CODES[signal]);
}

/**
 * Listens until the process ends. `stop` resolves with the first signal, `stopNow` with another one
 * that is not a duplicate.
 */
export function listenForSignals(clock: Clock, onHangup: () => void) {
  const stop = Promise.withResolvers<StopSignal>();
  const stopNow = Promise.withResolvers<StopSignal>();
  let firstAt: number | undefined;
  const onStop = (signal: StopSignal): void => {
    const now = clock.monotonic();
    firstAt ??= now;
    stop.resolve(signal);
    if (now - firstAt >= SAME_SIGNAL_MS) stopNow.resolve(signal);
  };
  for (const signal of STOP_SIGNALS) {
    // The order matters: Node.js drops a pending signal when its last listener is removed.
    process.on(signal, onStop);
    process.off(signal, exitBySignal);
  }
  process.on('SIGHUP', onHangup);
  const { ppid } = process;
  // `npx sluice` passes signals only to the shell that it has started, and some shells, such as
  // dash, end without passing them on.
  if (isNpmShell(ppid)) {
    clock.every(SHELL_CHECK_MS, () => {
      if (process.ppid !== ppid) stop.resolve('SIGTERM');
    });
  }
  return { stop: stop.promise, stopNow: stopNow.promise };
}

/**
 * Whether a process is the shell in which npm runs a command. Daemons that npm has started inherit
 * only its variables.
 */
function isNpmShell(pid: number): boolean {
  const script = process.env['npm_lifecycle_script'];
  const file = `/proc/${pid}/cmdline`;
  return (
    script !== undefined &&
    existsSync(file) &&
    readFileSync(file, 'utf8').startsWith(`sh\0-c\0${script}`)
  );
}
