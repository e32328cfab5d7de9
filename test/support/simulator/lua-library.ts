/**
 * The standard library of Lua and Redis for compiled scripts, as far as Sluice's scripts use it.
 * Each function gives the result that Redis gives, or throws.
 */
import { hash } from 'node:crypto';

/** A value of Lua in JavaScript, where nil is undefined. */
export type LuaValue =
  undefined | boolean | number | string | LuaFunction | LuaTable | readonly LuaValue[];
/** A function of Lua, which returns any number of values. */
export type LuaFunction = (...args: LuaValue[]) => LuaValue[];
/** A table of Lua. Keys that are strings have the prefix `$`. */
export interface LuaTable {
  [key: number | string]: LuaValue;
}

/** Runs a command, and returns its reply. An error is a table with `err`. */
export type RunCommand = (name: string, args: readonly LuaValue[]) => LuaValue;

const NOTHING: LuaValue[] = [];
/** The stack of Lua holds this many arguments and results of one call. */
const STACK_SIZE = 8_000;

/** An error that the script would also have in Redis, or Lua that the simulator lacks. */
export class LuaError extends Error {}

function fail(text: string): never {
  throw new LuaError(text);
}

function refuse(what: string): never {
  fail(`unsupported Lua: ${what} (see lua/README.md)`);
}

function isTrue(value: LuaValue): boolean {
  return value !== undefined && value !== false;
}

function toNumber(value: LuaValue): number {
  return typeof value === 'number'
    ? value
    : (numberIn(value) ?? fail(`arithmetic on a ${typeOf(value)} value`));
}

function toInteger(value: LuaValue): number {
  const number = toNumber(value);
  return Number.isSafeInteger(number) ? number : refuse(`${number} as an integer`);
}

/** Converts a position in a string, which starts at 1, to an offset. */
function toOffset(position: LuaValue): number {
  const offset = toInteger(position) - 1;
  return offset >= 0 ? offset : refuse('a position below 1');
}

/** Lua converts no operand of `<`. The order of two strings depends on the locale of Redis. */
function toComparable(value: LuaValue): number {
  if (typeof value === 'number') return value;
  return fail(`attempt to compare a ${typeOf(value)} value: compare only numbers`);
}

function toTable<T>(value: T & LuaValue): T {
  return typeof value === 'object' ? value : fail(`attempt to index a ${typeOf(value)} value`);
}

function numberIn(value: LuaValue): number | undefined {
  if (typeof value === 'number') return value;
  if (typeof value !== 'string') return undefined;
  if (/^[-+]?(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?$/i.test(value)) return Number(value);
  // C reads more spellings, and not the same ones as JavaScript.
  if (/^[-+]?(?:0x|inf|nan)|^\s|\s$|\0/i.test(value)) refuse(`"${value}" as a number`);
  return undefined;
}

function toText(value: LuaValue): string {
  if (typeof value === 'string') return value;
  if (typeof value !== 'number') fail(`a ${typeOf(value)} value in a text`);
  if (Object.is(value, -0)) return '-0';
  // Lua writes 14 digits.
  const isExact = Number.isInteger(value) && Math.abs(value) < 1e14;
  return isExact ? String(value) : refuse(`the number ${value} in a text`);
}

function modulo(a: number, b: number): number {
  return a - Math.floor(a / b) * b;
}

function length(value: LuaValue): number {
  if (typeof value === 'string') return value.length;
  if (!Array.isArray(value)) fail(`length of a ${typeOf(value)} value`);
  let last = value.length - 1;
  while (last > 0 && value[last] === undefined) last--;
  for (let i = 1; i < last; i++)
    if (value[i] === undefined) refuse('the length of a list with gaps');
  return last;
}

function keyOf(value: LuaValue): number | string {
  if (typeof value === 'number') return value;
  return typeof value === 'string' ? `$${value}` : fail(`a ${typeof value} value as an index`);
}

/** Reads and caches what follows from a constant, such as a format. */
function cached<T>(create: (key: string) => T): (key: LuaValue) => T {
  const all = new Map<LuaValue, T>();
  return (key) => {
    const value = all.get(key) ?? create(toText(key));
    all.set(key, value);
    return value;
  };
}

/** One character or class with an optional greedy quantifier. After `(`, `-` is a character. */
const PATTERN_ITEM = /(?:%[dw]|%[^A-Za-z0-9]|[\w :]|(?<=\()-)[+*?]?/g;
const CLASSES: Readonly<Record<string, string>> = { d: '[0-9]', w: '[A-Za-z0-9]' };

const patternOf = cached((pattern) => {
  const outline = pattern.replace(PATTERN_ITEM, 'x');
  if (!/^\^?[x()]*\$?$/.test(outline) || outline.includes('()')) refuse(`the pattern ${pattern}`);
  return new RegExp(pattern.replace(/%(.)/g, (_, escaped) => CLASSES[escaped] ?? `\\${escaped}`));
});

/** The sizes of big-endian unsigned integers. */
const sizesOf = cached((format) => {
  if (!/^>(?:B|I[1-8])+$/.test(format)) refuse(`struct format ${format}`);
  return Array.from(format.matchAll(/B|I(\d)/g), ([, size]) => Number(size ?? 1));
});

const struct = {
  $pack: (format: LuaValue, ...values: LuaValue[]) => {
    let out = '';
    for (const [i, size] of sizesOf(format).entries()) {
      const value = toInteger(values[i]);
      for (let at = size - 1; at >= 0; at--)
        out += String.fromCharCode(modulo(Math.floor(value / 256 ** at), 256));
    }
    return [out];
  },
  $unpack: (format: LuaValue, value: LuaValue, from: LuaValue = 1) => {
    const bytes = toText(value);
    const out: number[] = [];
    let at = toOffset(from);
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
  $byte: (value: LuaValue, at: LuaValue = 1, to?: LuaValue) => {
    if (to !== undefined) refuse('string.byte of a range');
    const code = toText(value).charCodeAt(toOffset(at));
    return Number.isNaN(code) ? NOTHING : [code];
  },
  $sub: (value: LuaValue, from: LuaValue, to?: LuaValue) => {
    const end = to === undefined ? undefined : toInteger(to);
    if (end !== undefined && end < 0) refuse('string.sub from the end');
    return [toText(value).slice(toOffset(from), end)];
  },
  $format: (format: LuaValue, ...values: LuaValue[]) => {
    let i = 0;
    const write = (directive: string): string => {
      const value = values[i++];
      if (directive === '%d') return String(toInteger(value));
      if (directive !== '%s') refuse(`the format ${format}`);
      return toText(value).includes('\0') ? refuse('%s of a zero byte') : toText(value);
    };
    return [toText(format).replace(/%.?/g, write)];
  },
  $match: (value: LuaValue, pattern: LuaValue, from?: LuaValue) => {
    if (from !== undefined) refuse('string.match from a position');
    const match = patternOf(pattern).exec(toText(value));
    if (match === null) return [undefined];
    return match.length === 1 ? [match[0]] : match.slice(1);
  },
  $find: (value: LuaValue, part: LuaValue, from: LuaValue = 1, isPlain?: LuaValue) => {
    if (isPlain !== true) refuse('string.find with a pattern');
    const at = toText(value).indexOf(toText(part), toOffset(from));
    return at < 0 ? [undefined] : [at + 1, at + toText(part).length];
  },
};

/** The operations that the compiler emits. A script cannot name them. */
export const OPERATIONS = {
  NOTHING,
  isTrue,
  toNumber,
  toText,
  toComparable,
  toTable,
  modulo,
  length,
  keyOf,
  commands: (run: RunCommand) => ({
    $call: (name: string, ...args: LuaValue[]) => {
      const reply = run(name, args);
      const error = typeof reply === 'object' && '$err' in reply ? reply.$err : undefined;
      return error === undefined ? [reply] : fail(toText(error));
    },
    $pcall: (name: string, ...args: LuaValue[]) => [run(name, args)],
    $sha1hex: (value: LuaValue) => [hash('sha1', toText(value))],
  }),
};

/** The global names of a script, besides `KEYS`, `ARGV` and `redis`. */
export const GLOBALS = {
  ipairs: (table: readonly LuaValue[]) => [
    (function* () {
      for (let i = 1; toTable(table)[i] !== undefined; i++) yield [i, table[i]];
    })(),
  ],
  pairs: (table: LuaTable) => [
    (function* () {
      for (const key in toTable(table)) {
        const value = table[key];
        if (value !== undefined) yield [key.startsWith('$') ? key.slice(1) : Number(key), value];
      }
    })(),
  ],
  tonumber: (value: LuaValue, base?: LuaValue) => {
    if (base === undefined) return [numberIn(value)];
    if (base !== 16 || !/^[0-9a-f]{1,13}$/i.test(toText(value)))
      refuse(`"${value}" in base ${base}`);
    return [Number.parseInt(toText(value), base)];
  },
  type: (value: LuaValue) => [typeOf(value)],
  unpack: (table: readonly LuaValue[], ...range: LuaValue[]) => {
    if (range.length > 0) refuse('unpack of a range');
    const count = length(toTable(table));
    return count < STACK_SIZE ? table.slice(1, count + 1) : fail('too many results to unpack');
  },
  error: (value: LuaValue) => fail(toText(value)),
  math: {
    $floor: (value: LuaValue) => [Math.floor(toNumber(value))],
    $ceil: (value: LuaValue) => [Math.ceil(toNumber(value))],
    $abs: (value: LuaValue) => [Math.abs(toNumber(value))],
    $min: (first: LuaValue, ...rest: LuaValue[]) => [
      Math.min(toNumber(first), ...rest.map(toNumber)),
    ],
    $max: (first: LuaValue, ...rest: LuaValue[]) => [
      Math.max(toNumber(first), ...rest.map(toNumber)),
    ],
  },
  table: {
    $concat: (table: readonly LuaValue[], ...options: LuaValue[]) => {
      if (options.length > 0) refuse('table.concat with a separator or a range');
      const items = table.slice(1, length(toTable(table)) + 1);
      return [items.map(toText).join('')];
    },
  },
  string,
  struct,
};

/** Returns the name that Lua's `type` has for a value. */
function typeOf(value: LuaValue): string {
  if (value === undefined) return 'nil';
  return typeof value === 'object' ? 'table' : typeof value;
}
