/** Starts `npm run demo` as a user does, and reads its output. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { dirname } from 'node:path';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { eventually } from '../../../test/support/time/eventually.ts';

const DEMO = fileURLToPath(new URL('../run.ts', import.meta.url));
const WAIT = { within: 180_000, every: 50 } as const;
export const PATH = process.env['PATH'] ?? '';
/** Without a search path, the demo finds no server, and no program that could install one. */
export const NO_SERVERS = '/nonexistent';

export interface Demo {
  readonly child: ChildProcess;
  /** The parent folder of all temporary files. */
  readonly folder: string;
  readonly output: () => string;
  readonly errors: () => string;
  /** The exit code. */
  readonly ended: Promise<number | null>;
}

export function untilPrinted(demo: Demo, text: RegExp): Promise<RegExpExecArray> {
  const find = (): RegExpExecArray => {
    const match = text.exec(demo.output());
    assert.ok(match, `${demo.output()}${demo.errors()}`);
    return match;
  };
  return eventually(`the demo prints ${text}`, find, WAIT);
}

/** Returns the sums of a limit in all tables of `text`, and checks their arithmetic. */
export function sumsOf(text: string, limit: string, sharing: string): number[] {
  const sum = String.raw`(\d+) \+ (\d+) \+ (\d+) = (\d+) of 100`;
  const row = new RegExp(String.raw`^ +${limit} +${sharing} +${sum} +[\d.]+ ms`, 'gm');
  const sums = [...text.matchAll(row)].map(([line, first, second, third, total]) => {
    assert.equal(Number(first) + Number(second) + Number(third), Number(total), line);
    return Number(total);
  });
  assert.notEqual(sums.length, 0, `no row for ${limit} with ${sharing} in:\n${text}`);
  return sums;
}

export async function isListening(port: string): Promise<boolean> {
  const socket = connect(Number(port), '127.0.0.1');
  const isConnected = await once(socket, 'connect').then(
    () => true,
    () => false,
  );
  socket.destroy();
  return isConnected;
}

/** Waits until all servers whose addresses the demo has printed are gone. */
export async function untilAllStopped(demo: Demo): Promise<void> {
  for (const [address, port = ''] of demo.output().matchAll(/127\.0\.0\.1:(\d+)/g)) {
    await eventually(`${address} is closed`, async () => !(await isListening(port)));
  }
}

/** Flags that keep the demo away from the usual ports, which other tests may use. */
export async function freePortFlags(): Promise<string[]> {
  const threePorts = async () => [await freePort(), await freePort(), await freePort()].join(',');
  return ['--gateways', await threePorts(), '--admins', await threePorts()];
}

const running = new Set<ChildProcess>();
after(() => {
  for (const child of running) child.kill('SIGKILL');
});

/** Starts the demo in a process group of its own, as a shell does. */
export function startDemo(
  args: readonly string[],
  path = PATH,
  command = [process.execPath, DEMO],
): Demo {
  const folder = temporaryFolder('demo');
  const [program = '', ...programArgs] = command;
  const child = spawn(program, [...programArgs, ...args], {
    cwd: dirname(dirname(DEMO)),
    detached: true,
    env: { ...process.env, NODE_OPTIONS: '', TMPDIR: folder, PATH: path },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  running.add(child);
  const output = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'] as const) {
    child[name]?.setEncoding('utf8').on('data', (text: string) => {
      output[name] += text;
    });
  }
  const ended = once(child, 'close').then(([code]) => {
    running.delete(child);
    return code as number | null;
  });
  return { child, folder, output: () => output.stdout, errors: () => output.stderr, ended };
}
