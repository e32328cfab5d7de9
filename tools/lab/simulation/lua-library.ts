/**
 * The standard library of Lua and Redis for compiled scripts, as far as Sluice's scripts use it.
 */
import { hash } from 'node:crypto';

/** A value of Lua in JavaScript, where nil is undefined. */
export type LuaValue =
  | undefined
  | boolean
  | number
  | string
  | LuaFunction
  | LuaTable
  | readonly LuaValue[];
/** A function of Lua, which returns any number of values. */
export type LuaFunction = (...args: LuaValue[]) => LuaValue[];
/** A table of Lua. Keys that are strings have the prefix `$`. */
export interface LuaTable {
  [key: number | string]: LuaValue;
}

/** Runs a command, and returns its reply. An error is a table with `err`. */
export type RunCommand = (name: string, args: readonly LuaValue[]) => LuaValue;

const NOTHING: LuaValue[] = [];

/** An error of a script. The message is the one that Redis would reply. */
export class LuaError extends Error {}

function fail(text: string): never {
  throw new LuaError(text);
}

function isTrue(value: LuaValue): boolean {
  return value !== undefined && value !== false;
}

function toNumber(value: LuaValue): number {
  return typeof value === 'number'
    ? value
    : (numberIn(value) ?? fail(`arithmetic on a ${typeof value} value`));
}

function numberIn(value: LuaValue): number | undefined {
  if (typeof value === 'number') return value;
  if (typeof value !== 'string' || value.trim() === '') return undefined;
  const number = Number(value);
  return Number.isNaN(number) ? undefined : number;
}

function toText(value: LuaValue): string {
  if (typeof value === 'string') return value;
  if (typeof value !== 'number') fail(`a ${typeof value} value in a text`);
  // Lua writes 14 digits.
  return Math.abs(value) < 1e14
    ? String(value)
    : fail(`the number ${value} loses digits in a text`);
}

function modulo(a: number, b: number): number {
  return a - Math.floor(a / b) * b;
}

function length(value: LuaValue): number {
  if (typeof value === 'string') return value.length;
  if (!Array.isArray(value)) fail(`length of a ${typeof value} value`);
  let last = value.length - 1;
  while (last > 0 && value[last] === undefined) last--;
  return last;
}

function keyOf(value: LuaValue): number | string {
  if (typeof value === 'number') return value;
  return typeof value === 'string' ? `$${value}` : fail(`a ${typeof value} value as an index`);
}

function text(value: LuaValue): string {
  return typeof value === 'string' ? value : toText(value);
}

/** Reads and caches what follows from a constant, such as a format. */
function cached<T>(create: (key: string) => T): (key: LuaValue) => T {
  const all = new Map<LuaValue, T>();
  return (key) => {
    const value = all.get(key) ?? create(text(key));
    all.set(key, value);
    return value;
  };
}

const patternOf = cached(
  (pattern) => new RegExp(pattern.replace(/%(.)/g, (_, c) => (c === 'd' ? '\\d' : `\\${c}`))),
);

/** The sizes of big-endian unsigned integers. */
const sizesOf = cached((format) => {
  if (!/^>(?:B|I\d)+$/.test(format)) fail(`struct format ${format}`);
  return Array.from(format.matchAll(/B|I(\d)/g), ([, size]) => Number(size ?? 1));
});

const struct = {
  $pack: (format: LuaValue, ...values: LuaValue[]) => {
    let out = '';
    for (const [i, size] of sizesOf(format).entries()) {
      const value = toNumber(values[i]);
      if (!Number.isSafeInteger(value)) fail(`struct.pack of ${value}`);
      for (let at = size - 1; at >= 0; at--)
        out += String.fromCharCode(modulo(Math.floor(value / 256 ** at), 256));
    }
    return [out];
  },
  $unpack: (format: LuaValue, value: LuaValue, from: LuaValue = 1) => {
    const bytes = text(value);
    const out: number[] = [];
    let at = toNumber(from) - 1;
    for (const size of sizesOf(format)) {
      if (at + size > bytes.length) fail('data string too short');
      let number = 0;
      for (const end = at + size; at < end; at++) number = number * 256 + bytes.charCodeAt(at);
      out.push(number);
    }
    out.push(at + 1);
    return out;
  },
};

const string = {
  $byte: (value: LuaValue, at: LuaValue = 1) => {
    const code = text(value).charCodeAt(toNumber(at) - 1);
    return [Number.isNaN(code) ? undefined : code];
  },
  $sub: (value: LuaValue, from: LuaValue, to?: LuaValue) => {
    if (toNumber(from) < 1 || toNumber(to ?? 0) < 0) fail('string.sub from the end');
    return [text(value).slice(toNumber(from) - 1, to === undefined ? undefined : toNumber(to))];
  },
  $format: (format: LuaValue, ...values: LuaValue[]) => {
    let i = 0;
    const write = (_: string, type: string): string => {
      const value = values[i++];
      if (type === 's') return toText(value);
      return Number.isSafeInteger(toNumber(value)) ? String(value) : fail(`%d of ${value}`);
    };
    return [text(format).replace(/%([ds])/g, write)];
  },
  $match: (value: LuaValue, pattern: LuaValue) =>
    patternOf(pattern).exec(text(value))?.slice(1) ?? NOTHING,
  $find: (value: LuaValue, part: LuaValue, _from: LuaValue, isPlain: LuaValue) => {
    if (isPlain !== true) fail('string.find with a pattern');
    const at = text(value).indexOf(text(part));
    return [at < 0 ? undefined : at + 1];
  },
};

/** All names that a compiled script can use. */
export const LIBRARY = {
  NOTHING,
  isTrue,
  toNumber,
  toText,
  modulo,
  length,
  keyOf,
  commands: (run: RunCommand) => ({
    $call: (name: string, ...args: LuaValue[]) => {
      const reply = run(name, args);
      const error = typeof reply === 'object' && '$err' in reply ? reply.$err : undefined;
      return error === undefined ? [reply] : fail(text(error));
    },
    $pcall: (name: string, ...args: LuaValue[]) => [run(name, args)],
    $sha1hex: (value: LuaValue) => [hash('sha1', text(value))],
  }),
  ipairs: (table: readonly LuaValue[]) => [
    (function* () {
      for (let i = 1; table[i] !== undefined; i++) yield [i, table[i]];
    })(),
  ],
  pairs: (table: LuaTable) => {
    const pairs: LuaValue[][] = [];
    for (const key in table) {
      const value = table[key];
      if (value !== undefined)
        pairs.push([key.startsWith('$') ? key.slice(1) : Number(key), value]);
    }
    return [pairs];
  },
  tonumber: (value: LuaValue, base?: LuaValue) => [
    base === undefined ? numberIn(value) : Number.parseInt(text(value), toNumber(base)),
  ],
  type: (value: LuaValue) => [typeOf(value)],
  unpack: (table: readonly LuaValue[]) => table.slice(1),
  error: (value: LuaValue) => fail(text(value)),
  math: {
    $floor: (value: LuaValue) => [Math.floor(toNumber(value))],
    $ceil: (value: LuaValue) => [Math.ceil(toNumber(value))],
    $abs: (value: LuaValue) => [Math.abs(toNumber(value))],
    $min: (...values: LuaValue[]) => [Math.min(...values.map(toNumber))],
    $max: (...values: LuaValue[]) => [Math.max(...values.map(toNumber))],
  },
  string,
  struct,
};

/** Returns the name that Lua's `type` has for a value. */
function typeOf(value: LuaValue): string {
  if (value === undefined) return 'nil';
  return typeof value === 'object' ? 'table' : typeof value;
}
