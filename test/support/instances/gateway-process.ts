/** Runs `sluice` and the lab as separate processes. */

import type { ChildProcess } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { end, hasEnded, spawnOwned } from '../machine/child.ts';
import type { MemoryLimit } from '../machine/memory-limit.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { requireServer } from '../servers/servers.ts';
import { PATIENCE_MS } from '../time/patience.ts';
import { stopWithoutTimeout } from './shutdown-wait.ts';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));

/** Runs the sources, for tests that watch which packages are loaded. */
export const FROM_SOURCES = [process.execPath, join(ROOT, 'src/main.ts')] as const;
/** The bundle that `bundle.ts` has built for this run of the tests, or else the sources. */
export const MAIN_FILE = process.env['SLUICE_TEST_BUNDLE'] ?? FROM_SOURCES[1];

/** `sluice 0.1.0 listening on http://127.0.0.1:8080, admin on http://127.0.0.1:9088` */
const GREETING = /^sluice \S+ listening on .*, admin on .*\n/m;
const LISTENER_URL = /https?:\/\/(?:\[[0-9a-f:.]+\]|[\w.-]+):\d+|unix:[^,]+/g;
const WAITING_FOR_REDIS = 'shutdown: waiting for Redis';
/** The lines that follow the greeting if Sluice runs without an upstream. */
const DEMO_HINT = /^demo: .*\n.*\nTo protect your own service: .*\n/m;

/** Keeps an instance off the default ports, on which two tests would collide. */
export const ANY_PORTS = { listen: '127.0.0.1:0', admin: { listen: '127.0.0.1:0' } };

export interface ChildProcessOptions {
  /** YAML text, or an object that is added to {@link ANY_PORTS}. It goes into a temporary file. */
  readonly config?: string | object;
  /** Arguments after `run`, instead of or in addition to `config`. */
  readonly args?: readonly string[];
  /** Added to the environment of this process. */
  readonly env?: Readonly<Record<string, string>>;
  /** Working directory. Default: the repository. */
  readonly cwd?: string;
  /** Program and first arguments to run instead of {@link MAIN_FILE}. */
  readonly program?: readonly string[];
  /** Network namespace to run in, from `startNetwork`. */
  readonly netns?: string;
  /** Control group to run in, from `limitMemory`. */
  readonly memory?: MemoryLimit;
  /** Milliseconds to wait until it listens. Default 60,000. */
  readonly readyWithin?: number;
  /** Receives every line of standard output. */
  readonly onLogLine?: (line: string) => void;
}

export interface Gateway extends AsyncDisposable {
  /** `http://host:port` of the proxy; `adminUrl` is that of the admin listener. */
  readonly url: string;
  readonly adminUrl: string;
  readonly port: number;
  readonly adminPort: number;
  readonly pid: number;
  /** The file with `config`; undefined if started without it. */
  readonly configFile: string | undefined;
  readonly stdout: () => string;
  readonly stderr: () => string;
  /** Standard error without the greeting. It is empty unless something went wrong. */
  readonly stderrWithoutGreeting: () => string;
  signal(name: NodeJS.Signals): void;
  /** Undefined while it runs. */
  exit(): { readonly code: number | null } | undefined;
  /**
   * Sends SIGTERM. Resolves with the exit code, or null if it had to be killed after a minute.
   * Rejects if the shutdown takes the default `shutdownTimeout`.
   */
  stop(): Promise<number | null>;
  kill9(): Promise<void>;
}

export interface CommandResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * Starts `sluice run` and waits until it reports its addresses. Rejects with its output if it exits
 * first.
 */
export async function startAsChildProcess(options: ChildProcessOptions): Promise<Gateway> {
  const dir = temporaryFolder('gateway');
  const configFile = options.config === undefined ? undefined : join(dir, 'sluice.yaml');
  if (configFile !== undefined) {
    const config = options.config;
    writeFileSync(
      configFile,
      typeof config === 'string'
        ? config
        : JSON.stringify({ ...ANY_PORTS, ...config }, undefined, 2),
    );
  }
  const args = [
    'run',
    ...(configFile === undefined ? [] : ['--config', configFile]),
    ...(options.args ?? []),
  ];
  const child = spawnSluice(args, options);
  const output = collect(child);
  if (options.onLogLine !== undefined && child.stdout !== null) {
    createInterface({ input: child.stdout }).on('line', options.onLogLine);
  }
  const dispose = (): Promise<number | null> =>
    stopWithoutTimeout(options.config, async () => {
      const code = await end(child, 'SIGTERM');
      rmSync(dir, { recursive: true, force: true });
      return code;
    });
  try {
    const { url, adminUrl } = await readyUrls(child, output, options.readyWithin ?? PATIENCE_MS);
    return {
      url,
      adminUrl,
      port: Number(new URL(url).port),
      adminPort: Number(new URL(adminUrl).port),
      pid: child.pid ?? -1,
      configFile,
      stdout: () => output.stdout,
      stderr: () => output.stderr,
      stderrWithoutGreeting: () => output.stderr.replace(GREETING, '').replace(DEMO_HINT, ''),
      signal: (name) => void child.kill(name),
      exit: () => (hasEnded(child) ? { code: child.exitCode } : undefined),
      stop: dispose,
      kill9: async () => {
        await end(child, 'SIGKILL');
      },
      [Symbol.asyncDispose]: async () => {
        // Many tests end during an outage.
        const skipWait = (): void => {
          if (output.stdout.includes(WAITING_FOR_REDIS)) child.kill('SIGKILL');
        };
        child.stdout?.on('data', skipWait);
        await dispose();
      },
    };
  } catch (error) {
    await end(child, 'SIGKILL');
    rmSync(dir, { recursive: true, force: true });
    throw error;
  }
}

/** Runs `sluice ARGS` until it exits. Kills it after three minutes. */
export async function runSluice(
  args: readonly string[],
  options: Pick<ChildProcessOptions, 'env' | 'cwd' | 'program'> & { readonly input?: string } = {},
): Promise<CommandResult> {
  const child = spawnSluice(args, options, options.input === undefined ? 'ignore' : 'pipe');
  child.stdin?.end(options.input);
  const output = collect(child);
  const killer = setTimeout(() => child.kill('SIGKILL'), 180_000);
  await new Promise<void>((resolve, reject) => {
    child.once('close', () => resolve());
    child.once('error', reject);
  }).finally(() => clearTimeout(killer));
  return { code: child.exitCode, stdout: output.stdout, stderr: output.stderr };
}

function spawnSluice(
  args: readonly string[],
  options: Pick<ChildProcessOptions, 'env' | 'cwd' | 'program' | 'netns' | 'memory'>,
  stdin: 'ignore' | 'pipe' = 'ignore',
): ChildProcess {
  const command = [...(options.program ?? [process.execPath, MAIN_FILE]), ...args];
  // Each of these programs calls exec, so the process ID stays the same.
  const inNamespace =
    options.netns === undefined ? [] : [requireServer('ip'), 'netns', 'exec', options.netns];
  const { memory } = options;
  const inGroup =
    memory === undefined ? [] : ['/bin/sh', '-c', 'echo $$ > "$0" && exec "$@"', memory.processes];
  const [program = process.execPath, ...rest] = [...inGroup, ...inNamespace, ...command];
  return spawnOwned(program, rest, {
    cwd: options.cwd ?? ROOT,
    env: {
      ...process.env,
      NODE_OPTIONS: '',
      SLUICE_WARM_UP: 'off',
      ...options.env,
    },
    stdio: [stdin, 'pipe', 'pipe'],
  });
}

interface Output {
  stdout: string;
  stderr: string;
}

/** Characters of each stream. */
const KEPT = 1024 * 1024;

/** Keeps at least the end of each stream. */
function collect(child: ChildProcess): Output {
  const output: Output = { stdout: '', stderr: '' };
  for (const stream of ['stdout', 'stderr'] as const) {
    child[stream]?.setEncoding('utf8').on('data', (text: string) => {
      output[stream] += text;
      // Rarely, because it copies the text.
      if (output[stream].length > 2 * KEPT) output[stream] = output[stream].slice(-KEPT);
    });
  }
  return output;
}

async function readyUrls(
  child: ChildProcess,
  output: Output,
  withinMs: number,
): Promise<{ url: string; adminUrl: string }> {
  const deadline = performance.now() + withinMs;
  for (;;) {
    // `npm run bench -- --before` also starts older versions, which greet on standard output.
    const line = (GREETING.exec(output.stderr) ?? GREETING.exec(output.stdout))?.[0];
    const [url, adminUrl] = line?.match(LISTENER_URL) ?? [];
    if (url !== undefined && adminUrl !== undefined)
      return { url: reachable(url), adminUrl: reachable(adminUrl) };
    const logs = `stdout: ${output.stdout.trim()}\nstderr: ${output.stderr.trim()}`;
    if (hasEnded(child))
      throw new Error(`sluice exited (code ${child.exitCode}) before it was ready\n${logs}`);
    if (performance.now() > deadline)
      throw new Error(`sluice was not ready within ${withinMs} ms\n${logs}`);
    await sleep(5);
  }
}

/** Replaces a wildcard address with loopback. */
function reachable(url: string): string {
  return url.replace('//0.0.0.0:', '//127.0.0.1:').replace('//[::]:', '//[::1]:');
}
