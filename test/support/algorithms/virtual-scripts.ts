/** The Lua scripts of Sluice, with a virtual clock that they read from a key. */
import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LuaScript } from '../../../src/redis/lua-script.ts';
import { LUA_DIRECTORY, loadScript } from '../../../src/redis/lua-script.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';

/** Unix milliseconds. */
export const TIME_KEY = 'time';

export type VirtualScripts = Readonly<
  Record<
    | 'check'
    | 'checkSliding'
    | 'settle'
    | 'peek'
    | 'restore'
    | 'recover'
    | 'reset'
    | 'announceReset',
    LuaScript
  >
>;

export function virtualScripts(): VirtualScripts {
  const directory = temporaryFolder('lua');
  try {
    cpSync(LUA_DIRECTORY, directory, { recursive: true });
    const time = `tonumber(redis.call('GET', '${TIME_KEY}'))`;
    const clock = `local function server_time() return ${time} end\n`;
    writeFileSync(join(directory, 'include', 'server_time.lua'), clock);
    const load = (name: string): LuaScript => loadScript(name, directory);
    return {
      check: load('check'),
      checkSliding: load('check_sliding'),
      settle: load('settle'),
      peek: load('peek'),
      restore: load('restore'),
      recover: load('recover'),
      reset: load('reset'),
      announceReset: load('announce_reset'),
    };
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
