/** Copies all keys of a Redis to readable text and back. Each line is one key, as JSON. */
import assert from 'node:assert/strict';
import { Redis } from 'ioredis';

/** One key. Its strings have one character for each byte, because some counters are binary. */
export interface DumpedKey {
  readonly key: string;
  /** Absent if the key never expires. */
  readonly ttlMs?: number;
  /** A string, or the members of a sorted set with their scores. */
  readonly value: string | readonly (readonly [member: string, score: string])[];
}

/** What PTTL returns for a key without an expiry. */
const NO_TTL = -1;

/** Returns the keys of the Redis on `port` of 127.0.0.1 as text. */
export async function dumpRedis(port: number): Promise<string> {
  using redis = connectTo(port);
  let dump = '';
  for (const name of (await redis.keysBuffer('*')).sort(Buffer.compare)) {
    const value = await readValue(redis, name);
    const ttlMs = await redis.pttl(name);
    const hasExpired = value === undefined || ttlMs < NO_TTL;
    if (hasExpired) continue;

    const key: DumpedKey = { key: textOf(name), ...(ttlMs !== NO_TTL && { ttlMs }), value };
    dump += `${JSON.stringify(key).replace(/[^ -~]/g, escapeCharacter)}\n`;
  }
  return dump;
}

export function parseDump(dump: string): readonly DumpedKey[] {
  const lines = dump.split('\n').filter((line) => line !== '');
  return lines.map((line) => JSON.parse(line));
}

/** Fills the Redis on `port` with what is left of a dump after `ageMs` milliseconds. */
export async function restoreRedis(port: number, dump: string, ageMs: number): Promise<void> {
  using redis = connectTo(port);
  for (const { key, ttlMs, value } of parseDump(dump)) {
    const name = bytesOf(key);
    if (typeof value === 'string') await redis.set(name, bytesOf(value));
    else await redis.zadd(name, ...value.flatMap(([member, score]) => [score, bytesOf(member)]));

    // Redis deletes a key whose time is not positive.
    if (ttlMs !== undefined) await redis.pexpire(name, ttlMs - ageMs);
  }
}

async function readValue(redis: Redis, name: Buffer): Promise<DumpedKey['value'] | undefined> {
  const type = await redis.type(name);
  if (type === 'none') return undefined;
  if (type === 'string') return (await redis.getBuffer(name))?.toString('latin1');

  assert.equal(type, 'zset', `${name} has a type that a sample cannot hold yet`);
  const words = (await redis.zrangeBuffer(name, '0', '-1', 'WITHSCORES')).map(textOf);
  return words.flatMap((word, at) => (at % 2 === 0 ? [[word, String(words[at + 1])]] : []));
}

function connectTo(port: number): Redis & Disposable {
  const redis = new Redis(port, '127.0.0.1', { protocol: 2, retryStrategy: () => null });
  return Object.assign(redis, { [Symbol.dispose]: () => redis.disconnect() });
}

function textOf(bytes: Buffer): string {
  return bytes.toString('latin1');
}

function bytesOf(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}

function escapeCharacter(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
