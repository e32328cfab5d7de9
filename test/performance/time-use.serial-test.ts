/**
 * Bounds the CPU time of work that cannot be counted, because it can happen inside the JavaScript
 * engine: in a regular expression, or in a copy of a string or an array. Other busy processes raise
 * the CPU time of this process, so these tests need an idle machine.
 *
 * Take the best of three runs. Never use CPU time for a wait, because waiting uses none.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { compileGlob } from '../../src/base/text/patterns.ts';
import { LimitTree } from '../../src/extensions/envoy/config/limit-tree.ts';
import { HpackDecoder } from '../../src/http/http2/hpack.ts';
import {
  cookieValue,
  headerValue,
  parameterText,
  withoutOtherSpellings,
} from '../../src/request/credential-spellings.ts';
import { escapeValue } from '../../src/request/keys/key-text.ts';
import { parametersOf } from '../../src/request/query-parameters.ts';
import { parseTarget } from '../../src/request/request-target.ts';
import { Metrics } from '../../src/telemetry/metrics/metrics.ts';
import { scrapeText } from '../support/instances/metrics.ts';
import { among, TICK } from '../support/peers/many-peers.ts';
import { descriptorsOfClients } from './many-descriptors.ts';

/** Returns the least CPU time of three runs. One run may include compilation or a full GC. */
function leastCpuMs(run: () => void): number {
  const times = Array.from({ length: 3 }, () => {
    const before = process.cpuUsage();
    run();
    const { user, system } = process.cpuUsage(before);
    return (user + system) / 1_000;
  });
  return Math.min(...times);
}

test('a tick of the membership takes as long with 10,000 peers as with 100', () => {
  const [few, many] = [among(100), among(10_000)];
  const tick = ({ clock }: ReturnType<typeof among>): void => clock.advance(5_000 * TICK);
  // Both measurements must find the code compiled.
  for (const instance of [few, many]) tick(instance);
  const ratio = leastCpuMs(() => tick(many)) / leastCpuMs(() => tick(few));
  // CPU caches have room for 100 peers, not for 10,000. A loop over all would cost 100 times as
  // much.
  assert.ok(ratio < 8, `${ratio} times as long`);
});

test('a glob takes linear time, even for a pattern designed to backtrack', () => {
  const matches = compileGlob(`${'a*'.repeat(30)}b`);
  const text = 'a'.repeat(100_000);
  const cpuMs = leastCpuMs(() => {
    assert.equal(matches(text), false);
    assert.equal(matches(`${text}b`), true);
  });
  assert.ok(cpuMs < 1_000, `${cpuMs} ms`);
});

test('10,000 descriptors do not block the event loop', () => {
  const descriptors = descriptorsOfClients(10_000);
  const cpuMs = leastCpuMs(() => new LimitTree([{ domain: 'd', descriptors }], true));
  assert.ok(cpuMs < 50, `${cpuMs} ms`);
});

test('an HPACK block that refers to one large entry many times is decoded quickly', () => {
  const decoder = new HpackDecoder();
  const value = 'x'.repeat(4_000);
  const entry = Buffer.from(`\x40\x01a\x7f\xa1\x1e${value}`, 'latin1');
  assert.equal(decoder.decode(entry, 16_384)?.fields[0]?.value, value);
  const bomb = Buffer.alloc(65_536, 0xbe);
  const cpuMs = leastCpuMs(() => {
    for (let i = 0; i < 100; i++) assert.equal(decoder.decode(bomb, 16_384)?.isTooLarge, true);
  });
  assert.ok(cpuMs < 1_000, `${cpuMs} ms for 100 blocks`);
});

test('the spellings of credentials are read quickly, for any input', () => {
  const names = { headers: ['x-api-key'], cookies: ['sid'] };
  const pieces = [
    ' ',
    '; ',
    'a ',
    'a= ',
    'sid=',
    ' sid=',
    '%',
    '"',
    '\\',
    '=',
    ';sid=1',
    ',',
    '\x85a',
    '"a=',
    '%u0061',
    '%C2%A0%A0',
  ];
  const cpuMs = leastCpuMs(() => {
    for (const piece of pieces) {
      const value = piece.repeat(64_000 / piece.length);
      withoutOtherSpellings(['Cookie', value], names);
      headerValue('authorization', `x${value}x`);
      cookieValue(`"${value}"`);
      parameterText(value);
    }
  });
  assert.ok(cpuMs < 1_000, `${cpuMs} ms`);
});

/** Returns how many times as long `read` takes for 15 kB of `piece` as for 15 kB of `usual`. */
function slowdownOf(read: (text: string) => unknown, piece: string, usual: string): number {
  const cpuMsOf = (repeated: string): number => {
    const text = repeated.repeat(15_000 / repeated.length);
    return leastCpuMs(() => {
      // Each string differs from the previous string, whose result may be cached.
      for (let i = 0; i < 100; i++) read(`${i}${text}`);
    });
  };
  return cpuMsOf(piece) / cpuMsOf(usual);
}

test('thousands of escapes cost little more than a few, in a key and in a query', () => {
  for (const read of [escapeValue, (query: string) => parseTarget('GET', `/?${query}`)]) {
    const ratio = slowdownOf(read, 'a\xff', `\xff${'a'.repeat(999)}`);
    assert.ok(ratio < 8, `${ratio} times as long`);
  }
});

test('invalid UTF-8 in the names of a query costs little more than letters', () => {
  const ratio = slowdownOf(parametersOf, '%FF&', 'abc&');
  assert.ok(ratio < 6, `${ratio} times as long`);
});

test('the metrics count the CPU time since the start of the process', async (t) => {
  const { user, system } = process.cpuUsage();
  const metrics = new Metrics({ version: '1.2.3', clock: systemClock });
  t.after(() => metrics.close());
  const seconds = /^process_cpu_seconds_total (.+)$/m.exec(await scrapeText(metrics))?.[1];
  // The library misses the moment between our reading of the CPU time and its own.
  assert.ok(Number(seconds) > (user + system) / 1e6 - 0.02);
});
