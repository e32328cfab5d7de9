/**
 * Runs the Lua counterparts in a real Redis through lua/replay.lua, which gets the time as an
 * argument.
 */
import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Redis } from 'ioredis';
import type { Policy, WindowedPolicy } from '../../src/algorithms/policy.ts';
import { algorithmOf } from '../../src/algorithms/registry.ts';
import type { LuaScript } from '../../src/redis/lua-script.ts';
import { LUA_DIRECTORY, loadScript } from '../../src/redis/lua-script.ts';
import type { Step } from '../support/algorithms/history.ts';
import { slidingStateOf, stateOf, textOfState } from '../support/algorithms/history.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import type { PermitStep } from './permits.ts';

export interface LuaReplay extends AsyncDisposable {
  /**
   * Returns the same as `replay` of history.ts for each history, and checks that keys do not expire
   * too early.
   */
  replay(histories: readonly (readonly Step[])[]): Promise<string[][]>;
  /** Returns the same as `replayPermits`. */
  replayPermits(steps: readonly PermitStep[]): Promise<string[]>;
  /** Decides on a check of one unit with each of `values` in Redis. */
  decideOn(policy: Policy, now: number, values: readonly string[]): Promise<string[]>;
  close(): Promise<void>;
}

/** The arguments that start a history. */
const START = ['start', 0, 0, 0, 0, 0, 0, 0];

const BUCKETS_PER_LAP = 36;

type Line = readonly [result: Buffer, value: Buffer | number | null, expiresAt: Buffer];

export async function startLuaReplay(): Promise<LuaReplay> {
  const { source } = loadTestScript('replay');
  const server = await startRedis();
  const redis = new Redis(server.url);
  const run = async (args: readonly (string | number | Buffer)[]): Promise<readonly Line[]> =>
    (await redis.callBuffer('EVAL', source, 1, 'counter', ...args)) as readonly Line[];
  const close = async (): Promise<void> => {
    redis.disconnect();
    await server.stop();
  };
  return {
    replay: async (histories) => {
      const lines = await run(
        histories.flatMap((steps) => [...START, ...steps.flatMap(argumentsOf)]),
      );
      let at = 0;
      return histories.map((steps) => {
        at += 1;
        return steps.map((step) => described(step, lines[at++]));
      });
    },
    replayPermits: async (steps) => {
      // Releasing a permit that does not exist has no effect.
      const ops = {
        acquire: 'check',
        peek: 'peek',
        count: 'release',
        corrupt: 'set',
        renew: 'renew',
        release: 'release',
      };
      const lines = await run([
        ...START,
        ...steps.flatMap(({ op, policy, permit, now }) => [
          ops[op],
          ...numbersOf(policy),
          now,
          1,
          op === 'count' ? '' : permit,
        ]),
      ]);
      return steps.map(({ op }, i) => {
        const [result, value] = lines[i + 1] ?? [];
        return `${op === 'count' ? '-' : result} ${typeof value === 'number' ? value : 0}`;
      });
    },
    decideOn: async (policy, now, values) => {
      const head = [...numbersOf(policy), now];
      const lines = await run(
        values.flatMap((value) => ['set', ...head, value, 0, 'check', ...head, 1, 0]),
      );
      return lines.filter((_, i) => i % 2 === 1).map(([result]) => result.toString());
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

const numbersOf = (policy: Policy): readonly (string | number)[] =>
  algorithmOf(policy).luaArguments(policy);

function argumentsOf(step: Step): (string | number | Buffer)[] {
  const { policy, now } = step;
  const head = [step.op, ...numbersOf(policy), now];
  if (step.op === 'set')
    return [...head, /^[ls]:/.test(step.text) ? binaryOf(step.text, policy) : step.text, 0];
  return [...head, step.cost, step.op === 'check' ? 0 : step.chargedAt];
}

function described({ policy }: Step, line: Line | undefined): string {
  assert.ok(line !== undefined);
  const [result, value, expiresAt] = line;
  if (!Buffer.isBuffer(value)) return `${result} -`;
  const text =
    policy.algorithm === 'sliding-window' ? textOfBinary(value, policy) : value.toString();
  if (result.toString().startsWith('yes') && expiresAt.toString() !== '-') {
    const needed = algorithmOf(policy).expiresAt(policy, stateOf(policy, text));
    assert.ok(
      Number(expiresAt) >= needed,
      `the key of ${text} expires at ${expiresAt}, before ${needed}`,
    );
  }
  return `${result} ${text}`;
}

/** The format is documented in lua/include/sliding_window_format.lua. */
function binaryOf(text: string, policy: WindowedPolicy): Buffer {
  const { last, current, older, entries } = slidingStateOf(text);
  const bytes = timeBytesOf(policy);
  const value = Buffer.alloc(15 + (entries.length / 2) * (bytes + 4));
  value.write('l');
  value.writeUInt32BE(older, 1);
  value.writeUIntBE(last, 5, 6);
  value.writeUInt32BE(current, 11);
  for (let i = 0, at = 15; i < entries.length; i += 2, at += bytes + 4) {
    value.writeUIntBE((entries[i] ?? 0) % 256 ** bytes, at, bytes);
    value.writeUInt32BE(entries[i + 1] ?? 0, at + bytes);
  }
  return value;
}

function timeBytesOf(policy: WindowedPolicy): number {
  const lapMs = BUCKETS_PER_LAP * Math.ceil(policy.windowMs / (BUCKETS_PER_LAP - 1));
  return [2, 3, 4].find((bytes) => lapMs < 256 ** bytes) ?? 6;
}

function textOfBinary(value: Buffer, policy: WindowedPolicy): string {
  const bytes = timeBytesOf(policy);
  const last = value.readUIntBE(5, 6);
  const entries: number[] = [];
  let sum = 0;
  for (let at = 15; at < value.length; at += bytes + 4) {
    const time = last - ((last - value.readUIntBE(at, bytes)) % 256 ** bytes);
    const units = value.readUInt32BE(at + bytes);
    assert.ok(time < last && time > (entries.at(-2) ?? -1) && units > 0);
    entries.push(time, units);
    sum += units;
  }
  assert.equal(value.readUInt32BE(1), sum, 'older is the sum of the entries');
  return textOfState(policy, {
    last,
    current: value.readUInt32BE(11),
    older: sum,
    entries,
    first: 0,
    end: entries.length,
  });
}

/** The loader resolves includes relative to the script, so it is copied next to them. */
function loadTestScript(name: string): LuaScript {
  const directory = temporaryFolder('lua');
  cpSync(join(LUA_DIRECTORY, 'include'), join(directory, 'include'), { recursive: true });
  cpSync(fileURLToPath(new URL('./lua/', import.meta.url)), directory, { recursive: true });
  return loadScript(name, directory);
}
