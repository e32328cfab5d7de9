/** The form in which a process sends the summary of its clients to other processes. */
import { Buffer } from 'node:buffer';
import type { CrowdSummary } from './crowd-summary.ts';
import type { KeyCount, KeyCounts } from '../counting/key-counts.ts';
import type { Sketch } from './distinct-count.ts';
import { MAX_RANK, REGISTERS } from './distinct-count.ts';

/** User agents are cut to this length. Crawlers often put their name after that of a browser. */
export const MAX_CROWD_NAME_LENGTH = 200;
/** The number of networks, and of user agents, that a message has at most. */
export const MAX_CROWD_NAMES = 20;
/** Other characters could control the terminal that shows them. */
const NAME = /^[ -~]+$/;

/** A {@link CrowdSummary} in a form that JSON preserves. */
interface SentCrowd extends Omit<CrowdSummary, 'addresses'> {
  /** The sketch in Base64. */
  readonly addresses: string;
}

/** Prepares a summary for another process, with at most {@link MAX_CROWD_NAMES} in each list. */
export function writeCrowd({ addresses, requests, networks, userAgents }: CrowdSummary): SentCrowd {
  return {
    addresses: Buffer.from(addresses).toString('base64'),
    requests,
    networks: shortened(networks),
    userAgents: shortened(userAgents),
  };
}

/** Reads what {@link writeCrowd} has returned in another process. Returns undefined if invalid. */
export function readCrowd(sent: unknown): CrowdSummary | undefined {
  if (!isObject(sent)) return undefined;

  const { requests } = sent;
  const addresses = readSketch(sent['addresses']);
  const networks = readNames(sent['networks']);
  const userAgents = readNames(sent['userAgents']);
  if (!addresses || !networks || !userAgents || !isCount(requests)) return undefined;
  return { addresses, requests, networks, userAgents };
}

function shortened({ keys, floor }: KeyCounts): KeyCounts {
  const firstLeftOut = keys[MAX_CROWD_NAMES];
  if (firstLeftOut === undefined) return { keys, floor };
  return { keys: keys.slice(0, MAX_CROWD_NAMES), floor: Math.max(floor, firstLeftOut.count) };
}

function readSketch(sent: unknown): Sketch | undefined {
  if (typeof sent !== 'string') return undefined;

  const sketch = new Uint8Array(Buffer.from(sent, 'base64'));
  const isValid = sketch.length === REGISTERS && sketch.every((rank) => rank <= MAX_RANK);
  return isValid ? sketch : undefined;
}

function readNames(sent: unknown): KeyCounts | undefined {
  if (!isObject(sent)) return undefined;

  const { keys, floor } = sent;
  if (!isCount(floor) || !Array.isArray(keys) || keys.length > MAX_CROWD_NAMES) return undefined;
  if (!keys.every(isNameCount)) return undefined;
  return { keys: keys.map(({ key, count, error }) => ({ key, count, error })), floor };
}

function isNameCount(sent: unknown): sent is KeyCount {
  if (!isObject(sent)) return false;

  const { key, count, error } = sent;
  const isName = typeof key === 'string' && key.length <= MAX_CROWD_NAME_LENGTH && NAME.test(key);
  return isName && isCount(count) && isCount(error) && error <= count;
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}
