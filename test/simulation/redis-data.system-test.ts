/** The simulated Redis, which runs the shipped Lua scripts as JavaScript. */
import assert from 'node:assert/strict';
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it, mock } from 'node:test';
import { Redis } from 'ioredis';
import type { LuaScript } from '../../src/redis/lua-script.ts';
import { LUA_DIRECTORY, loadScript } from '../../src/redis/lua-script.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startRedis } from '../support/servers/redis.ts';
import { drawHistory } from '../support/simulator/draw-history.ts';
import { playHistory } from '../support/simulator/play-history.ts';
import { RedisData } from '../support/simulator/redis-data.ts';

interface Call {
  readonly name: string;
  readonly keys: readonly string[];
  readonly args: readonly (string | number)[];
  readonly now: number;
}

it('replies like Redis to all calls of random histories', async () => {
  const calls = await recordCalls([1, 2]);
  const names = new Set(calls.map(({ name }) => name));
  for (const name of ['check', 'check_sliding', 'settle', 'peek', 'heartbeat'])
    assert.ok(names.has(name), name);

  const scripts = timelessScripts([...names]);
  const data = new RedisData(() => 0);
  await using server = await startRedis();
  const redis = new Redis(server.url);
  try {
    const pipeline = redis.pipeline();
    const expected = calls.map(({ name, keys, args, now }) => {
      const script = scripts.get(name) ?? assert.fail(name);
      pipeline.set(TIME_KEY, now).eval(script.source, keys.length, ...keys, ...args);
      data.run(SET, [TIME_KEY], [now]);
      return data.run(script, keys, args);
    });
    const replies = (await pipeline.exec()) ?? [];
    for (const [i, call] of calls.entries()) {
      // Each call follows one that sets the time.
      const [error, reply] = replies[2 * i + 1] ?? [];
      assert.equal(error, null);
      assert.deepEqual(expected[i], reply, `call ${i}: ${JSON.stringify(call)}`);
    }
  } finally {
    redis.disconnect();
  }
});

const TIME_KEY = 'time';
const SET: LuaScript = {
  name: 'set',
  sha: 'set',
  source: "return redis.call('SET', KEYS[1], ARGV[1])",
};
/**
 * Precedes each script. It lets no key expire, because real time would pass meanwhile, and gives
 * both servers the same run ID.
 */
const PRELUDE = `
local real = redis
local function run(name, ...)
  local args = { ... }
  if name == 'INFO' and args[1] == 'server' then return 'run_id:same' end
  if args[3] == 'PX' then args[4] = 100000000 end
  if name == 'PEXPIRE' then args[2] = 100000000 end
  return real.pcall(name, unpack(args))
end
local redis = { call = run, pcall = run }
`;
/** Reads the time from a key. */
const SERVER_TIME = `
local function server_time() return tonumber(real.call('GET', '${TIME_KEY}')) end
`;

function timelessScripts(names: readonly string[]): ReadonlyMap<string, LuaScript> {
  const directory = temporaryFolder('lua');
  cpSync(LUA_DIRECTORY, directory, { recursive: true });
  writeFileSync(join(directory, 'include', 'server_time.lua'), SERVER_TIME);
  const scripts = names.map((name) => loadScript(name, directory));
  return new Map(
    scripts.map((script) => [script.name, { ...script, source: PRELUDE + script.source }]),
  );
}

/** All script calls of histories with one node, one history after the other. */
async function recordCalls(seeds: readonly number[]): Promise<readonly Call[]> {
  const calls: Call[] = [];
  let seed = 0;
  const run = RedisData.prototype.run;
  mock.method(
    RedisData.prototype,
    'run',
    function (this: RedisData, ...[script, keys, args]: Parameters<typeof run>) {
      calls.push({
        name: script.name,
        keys: keys.map((key) => `${seed}:${key}`),
        args,
        now: this.now(),
      });
      return run.call(this, script, keys, args);
    },
  );
  try {
    for (seed of seeds)
      await playHistory({ ...drawHistory(seed, { disturbances: ['crash'] }), nodes: 1 });
  } finally {
    mock.restoreAll();
  }
  return calls;
}
