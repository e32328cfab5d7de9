/**
 * The text in which an instance sends its busiest keys to other instances, so that the dashboard
 * can show them for all instances together. The floor of a list is the highest count that a key
 * outside the list can have. The crowd is the summary of all recent clients.
 */
import {
  amount,
  anything,
  array,
  lenient,
  optional,
  parseJson,
  text,
  tuple,
  where,
} from '../../core/json-readers.ts';
import type { Denials, KeyCount, KeyCounts } from '../counting/key-counts.ts';
import { MAX_ROUTES } from '../counting/key-counts.ts';
import { readCrowd, writeCrowd } from '../crowds/crowd-messages.ts';
import { readTraffic } from '../traffic/traffic-summary.ts';
import type { SentTop } from './fleet-top.ts';

const FORMAT_VERSION = 1;
const TRAFFIC_POSITION = 8;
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
 * `[version, host, seconds, requested, denied, used, upstreamMs?, crowd?, traffic?]`. Lists are
 * arrays and the crowd is an object, so either can be left out. Before `traffic`, they are `null`
 * instead. Readers ignore further elements, so that a later version can add some.
 */
export function writeTop(top: SentTop): string {
  const { host, seconds, requested, denied, used, upstreamMs, crowd, traffic } = top;
  const lists = [requested, denied, used, ...(upstreamMs ? [upstreamMs] : [])];
  const rounded = Math.round(seconds * 10) / 10;
  const name = host.slice(0, MAX_HOST_LENGTH).replace(/[^ -~]/g, '?');
  const sentCrowd = crowd === undefined ? [] : [writeCrowd(crowd)];
  const encode = (maxNames: number): string => {
    const sent = lists.map((list) => sentList(list, maxNames));
    const elements: unknown[] = [FORMAT_VERSION, name, rounded, ...sent, ...sentCrowd];
    // JSON writes `null` for the positions in between.
    if (traffic !== undefined) elements[TRAFFIC_POSITION] = traffic;
    return JSON.stringify(elements);
  };

  const message = encode(MAX_KEYS);
  return message.length <= MAX_LENGTH_WITH_ALL_NAMES ? message : encode(FEWER_NAMES);
}

type SentKey = readonly [
  key: string,
  count: number,
  error: number,
  since?: number | null,
  routes?: readonly string[],
  name?: string | null,
  wasBanned?: true,
];

function sentList(
  { keys, floor }: KeyCounts,
  maxNames: number,
): readonly [floor: number, keys: readonly SentKey[]] {
  const sent = keys
    .slice(0, MAX_KEYS)
    .map(({ key, name, count, error, denials }, rank): SentKey => {
      const sendsName = rank < maxNames && name !== undefined && isName(name);
      if (denials?.wasBanned) {
        return [key, count, error, denials.since, denials.routes, sendsName ? name : null, true];
      }
      if (sendsName) {
        return [key, count, error, denials?.since ?? null, denials?.routes ?? [], name];
      }
      return denials === undefined
        ? [key, count, error]
        : [key, count, error, denials.since, denials.routes];
    });
  return [Math.max(floor, keys[MAX_KEYS]?.count ?? 0), sent];
}

/**
 * Decodes what {@link writeTop} has returned. Returns undefined if the message is invalid or has
 * another version. An invalid optional part is left out, and the rest is kept.
 */
export function readTop(message: string): SentTop | undefined {
  const elements = lenient((sent) => readElements(parseJson(text(sent))))(message);
  if (elements === undefined) return undefined;

  const [, host, seconds, requested, denied, used, timesOrCrowd, crowdAfterTimes] = elements;
  const upstreamMs = lenient(optional(readList))(timesOrCrowd);
  const crowd = readCrowd(crowdAfterTimes ?? timesOrCrowd);
  const traffic = elements[TRAFFIC_POSITION];
  const present = {
    ...(upstreamMs && { upstreamMs }),
    ...(crowd && { crowd }),
    ...(traffic && { traffic }),
  };
  return { host, seconds, requested, denied, used, ...present };
}

const readVersion = where(amount, (version) => version === FORMAT_VERSION, 'has another version');
const readHost = where(text, isHost, 'has an invalid host');
const readKey = where(text, isKey, 'has an invalid key');
const readName = where(text, isName, 'has an invalid name');

const readElements = tuple(
  readVersion,
  readHost,
  amount,
  readList,
  readList,
  readList,
  anything,
  anything,
  readTraffic,
);

const readSentList = tuple(amount, array(readKeyCount, MAX_KEYS));

const readSentKey = where(
  tuple(
    readKey,
    amount,
    amount,
    lenient(readSince),
    optional(array(readKey, MAX_ROUTES)),
    lenient(optional(readName)),
    anything,
  ),
  ([, count, error]) => error <= count,
  'has an error that exceeds its count',
);

function readList(sent: unknown): KeyCounts {
  const [floor, keys] = readSentList(sent);
  return { keys, floor };
}

function readKeyCount(sent: unknown): KeyCount {
  const [key, count, error, since, routes = [], name, wasBanned] = readSentKey(sent);
  const ban: Partial<Denials> = wasBanned === true ? { wasBanned } : {};
  return {
    key,
    count,
    error,
    ...(since !== undefined && { denials: { since, routes: [...routes], ...ban } }),
    ...(name !== undefined && { name }),
  };
}

/** A key with a name but without denials has `null` in this position. */
function readSince(sent: unknown): number | undefined {
  return sent === null || sent === undefined ? undefined : amount(sent);
}

function isHost(host: string): boolean {
  return host.length <= MAX_HOST_LENGTH && HOST.test(host);
}

function isKey(key: string): boolean {
  return key.length <= MAX_KEY_LENGTH && KEY.test(key);
}

function isName(name: string): boolean {
  return name.length <= MAX_NAME_LENGTH && KEY.test(name);
}
