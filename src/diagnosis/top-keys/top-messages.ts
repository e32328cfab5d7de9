/** The text in which an instance sends its busiest keys to other instances. */
import { readCrowd, writeCrowd } from '../crowds/crowd-messages.ts';
import type { KeyCount, KeyCounts } from '../counting/key-counts.ts';
import type { SentTop } from './fleet-top.ts';
import { MAX_ROUTES } from '../counting/key-counts.ts';

const FORMAT_VERSION = 1;
/** Bounds of a message. Keys that are cut off raise the floor. */
const MAX_KEYS = 100;
const MAX_KEY_LENGTH = 128;
const MAX_NAME_LENGTH = 256;
/** Peers accept messages of 64 KiB, with their envelope. Longer texts get fewer names. */
const MAX_LENGTH_WITH_ALL_NAMES = 60_000;
const FEWER_NAMES = 20;
const MAX_HOST_LENGTH = 253;
/** Other characters could control the terminal that shows them. */
const KEY = /^[!-~]+$/;
const HOST = /^[ -~]*$/;

/**
 * Encodes a summary as a JSON array, with at most {@link MAX_KEYS} keys in each list:
 * `[version, host, seconds, requested, denied, used, upstreamMs?, crowd?]`. Lists are arrays and
 * the crowd is an object, so either optional element can be left out.
 */
export function writeTop(top: SentTop): string {
  const { host, seconds, requested, denied, used, upstreamMs, crowd } = top;
  const lists = [requested, denied, used, ...(upstreamMs ? [upstreamMs] : [])];
  const rounded = Math.round(seconds * 10) / 10;
  const name = host.slice(0, MAX_HOST_LENGTH).replace(/[^ -~]/g, '?');
  const sentCrowd = crowd === undefined ? [] : [writeCrowd(crowd)];
  const encode = (maxNames: number): string => {
    const sent = lists.map((list) => sentSummary(list, maxNames));
    return JSON.stringify([FORMAT_VERSION, name, rounded, ...sent, ...sentCrowd]);
  };

  const text = encode(MAX_KEYS);
  return text.length <= MAX_LENGTH_WITH_ALL_NAMES ? text : encode(FEWER_NAMES);
}

/** Returns undefined if `text` is invalid or has another version. */
export function readTop(text: string): SentTop | undefined {
  const [version, host, seconds, ...lists] = parseArray(text);
  if (version !== FORMAT_VERSION || !isHost(host) || !isCount(seconds)) return undefined;

  const [requested, denied, used, upstreamMs] = lists.map(readSummary);
  if (requested === undefined || denied === undefined || used === undefined) return undefined;

  // The crowd is the last element, if the instance has sent it.
  const crowd = readCrowd(lists.at(-1));
  const optional = { ...(upstreamMs && { upstreamMs }), ...(crowd && { crowd }) };
  return { host, seconds, requested, denied, used, ...optional };
}

type SentKey = readonly [
  key: string,
  count: number,
  error: number,
  since?: number | null,
  routes?: readonly string[],
  name?: string,
];

function sentSummary(
  { keys, floor }: KeyCounts,
  maxNames: number,
): readonly [floor: number, keys: readonly SentKey[]] {
  const sent = keys
    .slice(0, MAX_KEYS)
    .map(({ key, name, count, error, denials }, rank): SentKey => {
      if (rank < maxNames && isName(name)) {
        return [key, count, error, denials?.since ?? null, denials?.routes ?? [], name];
      }
      return denials === undefined
        ? [key, count, error]
        : [key, count, error, denials.since, denials.routes];
    });
  return [Math.max(floor, keys[MAX_KEYS]?.count ?? 0), sent];
}

function readSummary(list: unknown): KeyCounts | undefined {
  const [floor, sent] = Array.isArray(list) ? (list as unknown[]) : [];
  if (!isCount(floor) || !Array.isArray(sent) || sent.length > MAX_KEYS) return undefined;

  const keys = sent.map(readKeyCount);
  return keys.every((key) => key !== undefined) ? { keys, floor } : undefined;
}

function readKeyCount(sent: unknown): KeyCount | undefined {
  if (!Array.isArray(sent)) return undefined;

  const [key, count, error, since, routes = [], name]: readonly unknown[] = sent;
  if (!isKey(key) || !isCount(count) || !isCount(error) || error > count) return undefined;
  if (!Array.isArray(routes) || routes.length > MAX_ROUTES) return undefined;
  if (!routes.every(isKey)) return undefined;

  return {
    key,
    count,
    error,
    ...(isCount(since) && { denials: { since, routes } }),
    ...(isName(name) && { name }),
  };
}

function isHost(value: unknown): value is string {
  return typeof value === 'string' && value.length <= MAX_HOST_LENGTH && HOST.test(value);
}

function isKey(value: unknown): value is string {
  return typeof value === 'string' && value.length <= MAX_KEY_LENGTH && KEY.test(value);
}

function isName(value: unknown): value is string {
  return typeof value === 'string' && value.length <= MAX_NAME_LENGTH && KEY.test(value);
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= Number.MAX_SAFE_INTEGER;
}

function parseArray(text: string): readonly unknown[] {
  try {
    const value: unknown = JSON.parse(text);
    return Array.isArray(value) ? value : [];
  } catch {
    return [];
  }
}
