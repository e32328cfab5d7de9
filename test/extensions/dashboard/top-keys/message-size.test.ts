/** A message with top keys fits into 64 KiB, whatever keys and user agents the clients choose. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { SHARING_NAMES } from '../../../../src/base/vocabulary/sharings.ts';
import type {
  KeyCount,
  KeyCounts,
} from '../../../../src/extensions/dashboard/counting/key-counts.ts';
import { MAX_ROUTES } from '../../../../src/extensions/dashboard/counting/key-counts.ts';
import {
  MAX_CROWD_NAME_LENGTH,
  MAX_CROWD_NAMES,
} from '../../../../src/extensions/dashboard/crowds/crowd-messages.ts';
import { REGISTERS } from '../../../../src/extensions/dashboard/crowds/distinct-count.ts';
import {
  MAX_DETAILS,
  MAX_LINE_LENGTH,
} from '../../../../src/extensions/dashboard/status/instance-status.ts';
import type { SentTop } from '../../../../src/extensions/dashboard/top-keys/fleet-top.ts';
import { KEYS_PER_LIST } from '../../../../src/extensions/dashboard/top-keys/limit-top-keys.ts';
import { readTop, writeTop } from '../../../../src/extensions/dashboard/top-keys/top-messages.ts';
import {
  MAX_HISTORY_STEPS,
  MAX_LIMITS_IN_SUMMARY,
} from '../../../../src/extensions/dashboard/traffic/traffic-summary.ts';
import { envelopeBytes } from '../../../../src/extensions/peers/wire/envelope.ts';

const LONGEST_COUNT = Number.MAX_SAFE_INTEGER;
const LONGEST_FRACTION = 1 / 300_000;
/** A history rounds its requests per second to tenths. */
const LONGEST_STEP = 999_999_999_999.9;
const LONGEST_ADDRESS = 'a'.repeat(255);
/** The longest name that the configuration accepts for a limit or a route. */
const LONGEST_NAME = 'n'.repeat(64);

/** JSON escapes a quotation mark, so each character of the result takes two bytes. */
function quotes(length: number): string {
  return '"'.repeat(length);
}

function repeat<T>(length: number, value: T): T[] {
  return Array.from({ length }, () => value);
}

function listOf(length: number, fields: Omit<KeyCount, 'count' | 'error'>): KeyCounts {
  const keys = Array.from({ length }, (_, rank) => {
    return { ...fields, count: LONGEST_COUNT - rank, error: LONGEST_COUNT - rank };
  });
  return { keys, floor: LONGEST_COUNT - length };
}

function largestSummary(): SentTop {
  const key = { key: quotes(128), name: quotes(256) };
  const list = listOf(KEYS_PER_LIST, key);
  const routes = repeat(MAX_ROUTES, LONGEST_NAME);
  const denials = { since: LONGEST_COUNT, routes, wasBanned: true as const };
  return {
    host: quotes(253),
    seconds: 119.9,
    requested: list,
    denied: listOf(KEYS_PER_LIST, { ...key, denials }),
    used: list,
    upstreamMs: list,
  };
}

function largestOverview(): SentTop {
  const rate = LONGEST_FRACTION;
  const steps = repeat(MAX_HISTORY_STEPS, LONGEST_STEP);
  const limit = { name: LONGEST_NAME, allowedPerSecond: rate, deniedPerSecond: rate };
  const histogram = { bounds: repeat(63, rate), counts: repeat(64, LONGEST_COUNT) };
  return {
    ...largestSummary(),
    crowd: {
      addresses: new Uint8Array(REGISTERS),
      requests: LONGEST_COUNT,
      networks: listOf(MAX_CROWD_NAMES, { key: `${repeat(8, 'ffff').join(':')}/128` }),
      userAgents: listOf(MAX_CROWD_NAMES, { key: quotes(MAX_CROWD_NAME_LENGTH) }),
    },
    status: {
      id: quotes(64),
      adminPort: 65_535,
      version: quotes(64),
      fingerprint: quotes(64),
      inTransition: false,
      level: 'warn',
      title: '€'.repeat(MAX_LINE_LENGTH),
      details: repeat(MAX_DETAILS, '€'.repeat(MAX_LINE_LENGTH)),
      otherProblems: LONGEST_COUNT,
    },
    traffic: {
      peerAddress: LONGEST_ADDRESS,
      history: { successful: steps, throttled: steps, blocked: steps, failed: steps },
      perSecond: { successful: rate, throttled: rate, blocked: rate, failed: rate },
      limits: repeat(MAX_LIMITS_IN_SUMMARY, limit),
      hasAllLimits: false,
      bySharing: SHARING_NAMES.map((sharing) => ({ sharing, perSecond: rate, ...histogram })),
      eventLoop: { lag: { p50: rate, p99: rate }, overloaded: false },
    },
  };
}

for (const [what, sent] of [
  ['summary of a limit', largestSummary()],
  ['overview with crowd, traffic and status', largestOverview()],
] as const) {
  it(`the largest ${what} fits into 64 KiB, and keeps the busiest keys`, () => {
    const message = writeTop(sent);
    const envelope = envelopeBytes({ address: LONGEST_ADDRESS, incarnation: 1 });
    const bytes = Buffer.byteLength(message) + envelope;
    assert.ok(bytes <= 64 * 1024, `the message has ${bytes} bytes`);

    const received = readTop(message);
    assert.ok(received !== undefined);
    const { keys, floor } = received.denied;
    assert.deepEqual(keys[0], sent.denied.keys[0]);
    assert.equal(floor, sent.denied.keys[keys.length]?.count, 'the floor covers the omitted keys');
    assert.deepEqual(received.crowd, sent.crowd);
    assert.deepEqual(received.traffic, sent.traffic);
    assert.deepEqual(received.status, sent.status);
  });
}
