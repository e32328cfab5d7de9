/**
 * Runs an instance inside the test process, which saves the second of CPU time that a separate
 * process needs.
 */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { Address } from '../../../src/config/config.ts';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { App } from '../../../src/runtime/app.ts';
import { loadFromFile } from '../../../src/runtime/config-source.ts';
import { createLogger } from '../../../src/telemetry/log.ts';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import type { Gateway } from './gateway-process.ts';
import { ANY_PORTS } from './gateway-process.ts';
import { stopWithoutTimeout } from './shutdown-wait.ts';

/** Use `startAsChildProcess` if a test needs signals, a crash, flags or environment variables. */
export interface RunningApp
  extends AsyncDisposable,
    Pick<Gateway, 'url' | 'adminUrl' | 'port' | 'adminPort' | 'stdout'> {
  /** Changes take effect with `POST /v1/reload`. */
  readonly configFile: string;
  /** Shuts down gracefully, as after SIGTERM. Rejects if that takes the default timeout. */
  stop(): Promise<void>;
}

/** The parsed log of an instance. */
export function logLines({
  stdout,
}: Pick<Gateway, 'stdout'>): readonly Readonly<Record<string, unknown>>[] {
  const lines = stdout().split('\n');
  return lines
    .filter((line) => line.startsWith('{'))
    .map((line) => JSON.parse(line) as Record<string, unknown>);
}

// Tests do not need a second of compilation.
process.env['SLUICE_WARM_UP'] = 'off';

/** Starts an instance. It uses free ports of 127.0.0.1 unless the configuration sets them. */
export async function startInProcess(
  config: object,
  clock: Clock = systemClock,
): Promise<RunningApp> {
  const folder = temporaryFolder('app');
  const file = join(folder, 'sluice.yaml');
  const logFile = join(folder, 'log');
  writeFileSync(file, JSON.stringify({ ...ANY_PORTS, ...config }));
  const loaded = loadFromFile(file, {});
  if (!('config' in loaded)) throw new Error(loaded.errors.map(formatConfigError).join('\n'));
  // The clock of the log stands still. Its timer would start writes in the background, whose lines
  // `stdout` could miss.
  const { level } = loaded.config.log;
  const logs = createLogger({ level, destination: logFile, clock: new VirtualClock() });
  // A real process has one log, which it flushes at its exit. A test process can have dozens at
  // once, and Node.js warns above ten listeners. No test reads these logs after the exit.
  process.off('exit', logs.flush);
  const app = await App.create({
    config: loaded.config,
    source: { file },
    version: '0.0.0',
    clock,
    random: systemRandom,
    logs,
  });
  let stopping: Promise<unknown> | undefined;
  const stop = async (waitsForRedis = true): Promise<void> => {
    stopping ??= stopWithoutTimeout(config, () => app.stop({ waitsForRedis }));
    await stopping;
  };
  const dispose = async (): Promise<void> => {
    try {
      // Many tests end during an outage.
      await stop(false);
    } finally {
      logs.close();
      rmSync(folder, { recursive: true, force: true });
    }
  };
  try {
    const { gateway, admin } = await app.start();
    const url = ({ host, port }: Address): string => `http://${host}:${port}`;
    return {
      url: url(gateway),
      adminUrl: url(admin),
      port: gateway.port,
      adminPort: admin.port,
      configFile: file,
      stdout: () => {
        logs.flush();
        return readFileSync(logFile, 'utf8');
      },
      stop: () => stop(),
      [Symbol.asyncDispose]: dispose,
    };
  } catch (error) {
    await dispose();
    throw error;
  }
}

/** An instance that also answers the checks of other proxies. */
export interface ForwardAuthApp extends RunningApp {
  readonly forwardAuthPort: number;
}

/** Like {@link startInProcess}, but also listens for forward auth, on a free port. */
export async function startInProcessWithForwardAuth(
  config: object,
  clock?: Clock,
): Promise<ForwardAuthApp> {
  const forwardAuthPort = await freePort();
  const forwardAuth = { listen: `127.0.0.1:${forwardAuthPort}` };
  return { ...(await startInProcess({ ...config, forwardAuth }, clock)), forwardAuthPort };
}
