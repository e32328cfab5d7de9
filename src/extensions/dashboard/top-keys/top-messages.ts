/**
 * The format in which an instance sends its busiest keys to other instances, so that the dashboard
 * can show them for all instances together. The floor of a list is the highest count that a key
 * outside the list can have. The crowd is the summary of all recent clients.
 */
import { Buffer } from 'node:buffer';
import {
  amount,
  anything,
  array,
  lenient,
  object,
  optional,
  parseJson,
  text,
  tuple,
  where,
} from '../../../base/json-readers.ts';
import type { Denials, KeyCount, KeyCounts } from '../counting/key-counts.ts';
import { MAX_ROUTES } from '../counting/key-counts.ts';
import { readCrowd, writeCrowd } from '../crowds/crowd-messages.ts';
import { readStatus } from '../status/instance-status.ts';
import { readTraffic } from '../traffic/traffic-summary.ts';
import type { SentTop } from './fleet-top.ts';

const FORMAT_VERSION = 2;
/** Bounds of a message. Keys that are cut off raise the floor. */
const MAX_KEYS = 100;
/**
 * An ID has up to 64 characters, which hold at most two hashes. Each hash can follow a source of
 * up to 200 characters.
 */
const MAX_KEY_LENGTH = 512;
const MAX_NAME_LENGTH = 768;
/** A message of this size still fits into 64 KiB together with its envelope. */
const MAX_BYTES = 60_000;
const FEWER_NAMES = 20;
const MAX_HOST_LENGTH = 253;
/** Other characters could control the terminal that shows them. */
const KEY = /^[!-~]+$/;
const HOST = /^[ -~]*$/;

/**
 * Encodes a summary as a JSON object, with at most {@link MAX_KEYS} keys in each list. The keys are
 * tuples, because field names would be repeated hundreds of times.
 *
 * If the message would exceed {@link MAX_BYTES}, only the busiest keys keep their names. If that is
 * not enough, the lists are halved until the message fits.
 */
export function writeTop(top: SentTop): string {
  let message = encode(top, { maxKeys: MAX_KEYS, maxNames: MAX_KEYS });
  let maxKeys = MAX_KEYS;
  while (Buffer.byteLength(message) > MAX_BYTES && maxKeys > 0) {
    message = encode(top, { maxKeys, maxNames: FEWER_NAMES });
    maxKeys = Math.floor(maxKeys / 2);
  }
  return message;
}

/** How many keys of each list are sent, and how many of these keys are sent with their names. */
interface ListBounds {
  readonly maxKeys: number;
  readonly maxNames: number;
}

function encode(top: SentTop, bounds: ListBounds): string {
  return JSON.stringify({
    version: FORMAT_VERSION,
    host: top.host.slice(0, MAX_HOST_LENGTH).replace(/[^ -~]/g, '?'),
    seconds: Math.round(top.seconds * 10) / 10,
    requested: sentList(top.requested, bounds),
    denied: sentList(top.denied, bounds),
    used: sentList(top.used, bounds),
    upstreamMs: top.upstreamMs && sentList(top.upstreamMs, bounds),
    crowd: top.crowd && writeCrowd(top.crowd),
    traffic: top.traffic,
    status: top.status,
  });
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
  { maxKeys, maxNames }: ListBounds,
): readonly [floor: number, keys: readonly SentKey[]] {
  const sent = keys.slice(0, maxKeys).map(({ key, name, count, error, denials }, rank): SentKey => {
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
  return [Math.max(floor, keys[maxKeys]?.count ?? 0), sent];
}

/**
 * Decodes what {@link writeTop} has returned. Returns undefined if the message is invalid or has
 * another version. An invalid optional part is left out, and the rest is kept. Unknown fields are
 * ignored, so a later release can add fields without changing the version.
 */
export function readTop(message: string): SentTop | undefined {
  const fields = lenient((sent) => readFields(parseJson(text(sent))))(message);
  if (fields === undefined) return undefined;

  const { host, seconds, requested, denied, used, upstreamMs, crowd, traffic, status } = fields;
  const present = {
    ...(upstreamMs && { upstreamMs }),
    ...(crowd && { crowd }),
    ...(traffic && { traffic }),
    ...(status && { status }),
  };
  return { host, seconds, requested, denied, used, ...present };
}

/** Whether a message is a JSON object or array that lacks the version of this format. */
export function hasOtherVersion(message: string): boolean {
  const header = lenient((sent) => readHeader(parseJson(text(sent))))(message);
  return header !== undefined && header.version !== FORMAT_VERSION;
}

const readHeader = object({ version: anything });
const readVersion = where(amount, (version) => version === FORMAT_VERSION, 'has another version');
const readHost = where(text, isHost, 'has an invalid host');
const readKey = where(text, isKey, 'has an invalid key');
const readName = where(text, isName, 'has an invalid name');

const readFields = object({
  version: readVersion,
  host: readHost,
  seconds: amount,
  requested: readList,
  denied: readList,
  used: readList,
  upstreamMs: lenient(optional(readList)),
  crowd: readCrowd,
  traffic: readTraffic,
  status: readStatus,
});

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
