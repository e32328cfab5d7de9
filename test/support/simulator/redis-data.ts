/**
 * The data of one Redis node, in memory, with the commands that Sluice's scripts use. Runs the
 * shipped scripts, compiled to JavaScript. Time passes only with the clock of the caller.
 */
import assert from 'node:assert/strict';
import type { LuaScript } from '../../../src/redis/lua-script.ts';
import type { CompiledScript } from './compile-lua.ts';
import { compileLua } from './compile-lua.ts';
import type { LuaValue } from './lua-library.ts';
import { LuaError } from './lua-library.ts';
import type { Scored } from './sorted-set.ts';
import { SortedSet } from './sorted-set.ts';

interface StoredValue {
  readonly value: string | SortedSet;
  /** Unix milliseconds. */
  readonly expiresAt: number;
}

const NEVER = Number.POSITIVE_INFINITY;
const OK: LuaValue = { $ok: 'OK' };
const WRONG_TYPE: LuaValue = {
  $err: 'WRONGTYPE Operation against a key holding the wrong kind of value',
};
/** Writes can be undone for this long. */
const UNDO_MS = 10_000;
const WRITES_PER_CLEANUP = 20_000;
const DEFAULT_SCAN_COUNT = 10;
const RUN_ID_LENGTH = 40;
/** Redis accepts more arguments for these commands, which the simulator must not ignore. */
const MAX_ARGUMENTS: Readonly<Record<string, number>> = {
  SET: 4,
  DEL: 1,
  PEXPIRE: 2,
  ZADD: 4,
  ZREM: 2,
  ZRANGE: 4,
};
const compiled = new Map<string, CompiledScript>();

/** The keys of one node, with their expiry and a log that can undo recent writes. */
export class RedisData {
  /** The clock of the node, in Unix milliseconds. */
  readonly now: () => number;
  readonly #hasAof: boolean;
  /** The number of server processes that have had this data, including the current process. */
  #runs = 1;
  #wasReplica = false;
  readonly #entries = new Map<string, StoredValue>();
  #writes: {
    readonly at: number;
    readonly key: string;
    readonly before: StoredValue | undefined;
    /** Undoes the change of a sorted set, which is too large to be copied for each write. */
    readonly undo: (() => void) | undefined;
  }[] = [];

  /** @param hasAof whether the server and its replicas write an append-only file */
  constructor(now: () => number, { hasAof = false } = {}) {
    this.now = now;
    this.#hasAof = hasAof;
  }

  /** The reply to INFO, for any section. It has the fields that `server_run.lua` reads. */
  get info(): string {
    return [
      `run_id:${String(this.#runs).padStart(RUN_ID_LENGTH, '0')}`,
      `aof_enabled:${Number(this.#hasAof)}`,
      'role:master',
      // Redis reports the offset at which it was promoted, or -1 if it has started as a primary.
      `second_repl_offset:${this.#wasReplica ? 1 : -1}`,
    ].join('\r\n');
  }

  /** Continues with the same keys and a new run ID, as a server that has started again. */
  restart(): void {
    this.#runs += 1;
    this.#wasReplica = false;
  }

  /** Continues with the same keys and a new run ID, as a replica that has become the primary. */
  failOver(): void {
    this.#runs += 1;
    this.#wasReplica = true;
  }

  /** @throws LuaError with the error that Redis would reply */
  run(script: LuaScript, keys: readonly string[], args: readonly (string | number)[]): unknown {
    const run = compiled.get(script.sha) ?? compileLua(script.source, script.name);
    compiled.set(script.sha, run);
    const reply = run([undefined, ...keys], [undefined, ...args.map(String)], this.#command);
    return replyOf(reply);
  }

  /** Deletes the keys that contain `part`, like an eviction or FLUSHALL. */
  delete(part = ''): void {
    for (const key of this.#entries.keys()) if (key.includes(part)) this.#entries.delete(key);
  }

  /** Undoes the writes since `at`, which a replica has not received. */
  undoSince(at: number): void {
    for (
      let last = this.#writes.at(-1);
      last !== undefined && last.at >= at;
      last = this.#writes.at(-1)
    ) {
      this.#writes.pop();
      last.undo?.();
      if (last.before === undefined) this.#entries.delete(last.key);
      else this.#entries.set(last.key, last.before);
    }
  }

  #read(key: string): StoredValue | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined || entry.expiresAt > this.now()) return entry;
    this.#entries.delete(key);
    return undefined;
  }

  #write(key: string, value: string | SortedSet, expiresAt: number, undo?: () => void): void {
    const at = this.now();
    this.#writes.push({ at, key, before: this.#entries.get(key), undo });
    if (this.#writes.length % WRITES_PER_CLEANUP === 0)
      this.#writes = this.#writes.filter((write) => write.at > at - UNDO_MS);
    if (expiresAt <= at || (typeof value !== 'string' && value.ranked.length === 0))
      this.#entries.delete(key);
    else this.#entries.set(key, { value, expiresAt });
  }

  /** Runs `ZADD key GT score member [score member ...]`, and returns the number of new members. */
  #raiseScores([key = '', , ...values]: readonly LuaValue[]): LuaValue {
    let added = 0;
    for (let i = 0; i < values.length; i += 2) {
      const [score = '', member = ''] = values.slice(i, i + 2);
      const stored = this.#command('ZSCORE', [key, member]);
      if (stored === false || Number(stored) < Number(score)) {
        added += Number(this.#command('ZADD', [key, score, member]));
      }
    }
    return added;
  }

  readonly #command = (name: string, args: readonly LuaValue[]): LuaValue => {
    if (name === 'ZADD' && args[1] === 'GT') return this.#raiseScores(args);

    const [key = '', a = '', b = '', c = ''] = argumentsOf(name, args);
    if (name === 'TIME') {
      const now = this.now();
      return [
        undefined,
        String(Math.floor(now / 1_000)),
        String(Math.floor((now % 1_000) * 1_000)),
      ];
    }
    if (name === 'INFO') return this.info;
    if (name === 'MGET') {
      const values = args.map((each) => this.#read(String(each))?.value);
      return [undefined, ...values.map((value) => (typeof value === 'string' ? value : false))];
    }
    const { value, expiresAt = NEVER } = this.#read(key) ?? {};
    switch (name) {
      case 'SET':
        return this.#set(key, expiresAt, [a, b, c]);
      case 'DEL':
      case 'PEXPIRE':
      case 'PERSIST':
      case 'PTTL':
        return this.#lifetime(name, key, a);
    }
    if (name.startsWith('Z')) {
      return typeof value === 'string'
        ? WRONG_TYPE
        : this.#sortedSet(name, key, value ?? new SortedSet(), expiresAt, [a, b, c]);
    }
    if (typeof value === 'object') return WRONG_TYPE;
    return this.#string(name, key, value, expiresAt, [a, b]);
  };

  /** Runs a command that reads or changes how long a key of any type exists. */
  #lifetime(name: 'DEL' | 'PEXPIRE' | 'PERSIST' | 'PTTL', key: string, ms: string): LuaValue {
    const { value, expiresAt = NEVER } = this.#read(key) ?? {};
    switch (name) {
      case 'DEL':
        this.#write(key, '', 0);
        return value === undefined ? 0 : 1;
      case 'PEXPIRE':
        if (value !== undefined) this.#write(key, value, this.now() + integer(ms));
        return value === undefined ? 0 : 1;
      case 'PERSIST':
        if (value !== undefined) this.#write(key, value, NEVER);
        return expiresAt === NEVER ? 0 : 1;
      case 'PTTL':
        if (value === undefined) return -2;
        return expiresAt === NEVER ? -1 : expiresAt - this.now();
    }
  }

  /** Runs `SET key value [PX milliseconds | KEEPTTL]` on a key that expires at `expiresAt`. */
  #set(
    key: string,
    expiresAt: number,
    [value, option, ms]: readonly [string, string, string],
  ): LuaValue {
    switch (option) {
      case '':
        this.#write(key, value, NEVER);
        return OK;
      case 'KEEPTTL':
        this.#write(key, value, expiresAt);
        return OK;
      case 'PX':
        if (integer(ms) <= 0) return { $err: "ERR invalid expire time in 'set' command" };
        this.#write(key, value, this.now() + integer(ms));
        return OK;
      default:
        throw new LuaError(`SET with ${option}`);
    }
  }

  /** Runs a command that needs the key to be a string, or to be missing. */
  #string(
    name: string,
    key: string,
    value: string | undefined,
    expiresAt: number,
    [offset, part]: readonly [string, string],
  ): LuaValue {
    switch (name) {
      case 'GET':
        return value ?? false;
      case 'INCR': {
        const next = integer(value ?? '0') + 1;
        this.#write(key, String(next), expiresAt);
        return next;
      }
      case 'SETRANGE': {
        const start = integer(offset);
        const before = (value ?? '').padEnd(start, '\0');
        const after = before.slice(0, start) + part + before.slice(start + part.length);
        this.#write(key, after, expiresAt);
        return after.length;
      }
      default:
        throw new LuaError(`the simulated Redis does not support ${name}`);
    }
  }

  #sortedSet(
    name: string,
    key: string,
    set: SortedSet,
    expiresAt: number,
    [a, b, c]: readonly [string, string, string],
  ): LuaValue {
    /** Sets or removes a member, and returns whether it existed. */
    const change = (member: string, score: number | undefined): boolean => {
      const before = set.scoreOf(member);
      if (before === undefined && score === undefined) return false;

      set.set(member, score);
      this.#write(key, set, expiresAt, () => set.set(member, before));
      return before !== undefined;
    };
    const increase = (option: string, amount: number, member: string): string => {
      assert.equal(option, 'INCR', 'the simulated ZADD has only this option');
      change(member, (set.scoreOf(member) ?? 0) + amount);
      return String(set.scoreOf(member));
    };
    const withScore = ([member, score]: Scored): string[] => [member, String(score)];

    switch (name) {
      case 'ZADD':
        return c === '' ? Number(!change(b, Number(a))) : increase(a, Number(b), c);
      case 'ZCARD':
        return set.ranked.length;
      case 'ZSCORE':
        return set.scoreOf(a)?.toString() ?? false;
      case 'ZSCAN': {
        const { next, page } = set.scan(
          integer(a),
          b === 'COUNT' ? integer(c) : DEFAULT_SCAN_COUNT,
        );
        return [undefined, String(next), [undefined, ...page.flatMap(withScore)]];
      }
      case 'ZREM':
        return change(a, undefined) ? 1 : 0;
      case 'ZREMRANGEBYSCORE': {
        const low = boundary(a);
        const high = boundary(b);
        const removed = set.ranked.filter(
          ([, score]) =>
            (low.isOpen ? score > low.score : score >= low.score) &&
            (high.isOpen ? score < high.score : score <= high.score),
        );
        for (const [member] of removed) change(member, undefined);
        return removed.length;
      }
      case 'ZRANGE': {
        if (c === 'BYLEX') return firstByLex(set, a, b);
        if (c !== '' && c !== 'WITHSCORES')
          throw new LuaError(`the simulated Redis does not support ZRANGE with ${c}`);
        const { ranked } = set;
        const last = integer(b);
        const range = ranked.slice(integer(a), last < 0 ? ranked.length + last + 1 : last + 1);
        return [
          undefined,
          ...range.flatMap(c === 'WITHSCORES' ? withScore : ([member]) => [member]),
        ];
      }
      default:
        throw new LuaError(`the simulated Redis does not support ${name}`);
    }
  }
}

/** Replies to `ZRANGE key [from (to BYLEX LIMIT 0 1`, the only form that scripts use. */
function firstByLex({ ranked }: SortedSet, from: string, to: string): LuaValue {
  const first = ranked.find(([member]) => member >= from.slice(1) && member < to.slice(1));
  return first === undefined ? [undefined] : [undefined, first[0]];
}

function argumentsOf(command: string, args: readonly LuaValue[]): string[] {
  const isFirstByLex = command === 'ZRANGE' && args.slice(3).join(' ') === 'BYLEX LIMIT 0 1';
  if (args.length > (MAX_ARGUMENTS[command] ?? args.length) && !isFirstByLex)
    throw new LuaError(`the simulated Redis does not support ${command} ${args.join(' ')}`);
  if (args.some((value) => typeof value !== 'string' && typeof value !== 'number'))
    throw new LuaError('ERR command arguments must be strings or integers');
  return args.map(String);
}

function integer(text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value))
    throw new LuaError(`ERR value is not an integer or out of range: ${text}`);
  return value;
}

/** Reads `-inf`, `+inf`, a score, or `(score`, which is excluded. */
function boundary(text: string): { readonly score: number; readonly isOpen: boolean } {
  const isOpen = text.startsWith('(');
  const score = Number(text.replace('(', '').replace('inf', 'Infinity'));
  if (Number.isNaN(score)) throw new LuaError('ERR min or max is not a float');
  return { score, isOpen };
}

/**
 * Converts a value of Lua to a reply: numbers are truncated, false is nil, and a list ends at its
 * first nil.
 */
function replyOf(value: LuaValue): unknown {
  if (value === undefined || value === false) return null;
  if (value === true) return 1;
  if (typeof value === 'number') return Math.trunc(value);
  if (typeof value !== 'object') return value;
  if ('$err' in value && typeof value.$err === 'string') throw new LuaError(value.$err);
  if ('$ok' in value && typeof value.$ok === 'string') return value.$ok;
  const list: unknown[] = [];
  for (let i = 1; value[i] !== undefined; i++) list.push(replyOf(value[i]));
  return list;
}
