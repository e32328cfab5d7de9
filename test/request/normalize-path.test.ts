/** Tests that no spelling of a path reaches an upstream as another path than the counted one. */
import assert from 'node:assert/strict';
import { isUtf8 } from 'node:buffer';
import { test } from 'node:test';
import fc from 'fast-check';
import { hasSlashInParameters, normalizePath, pathFor } from '../../src/request/normalize-path.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';

function match(path: string): string | undefined {
  return normalizePath(path)?.match;
}

test('unreserved characters are decoded, other escapes become upper case', () => {
  assert.equal(match('/%61%2D%7e'), '/a-~');
  assert.equal(match('/a%c3%a9'), '/a%C3%A9');
  assert.equal(match('/a%21b'), '/a!b');
  assert.equal(match('/a%3fb%23c%25d'), '/a%3Fb%23c%25d');
  assert.equal(match('/a|b'), match('/a%7cb'));
});

test('dot segments are removed in any spelling', () => {
  assert.equal(match('/a/./b/../c'), '/a/c');
  assert.equal(match('/a/%2e/b/%2E./c'), '/a/c');
  assert.equal(match('/../../a'), '/a');
  assert.equal(match('/a/..'), '/');
  assert.equal(match('/a/b/..'), '/a/');
  assert.equal(match('/a/.'), '/a/');
  assert.equal(match('/a/...'), '/a/...');
  assert.equal(match('/a/.b'), '/a/.b');
});

test('slashes are merged for matching only', () => {
  const path = normalizePath('/a//b///c');
  assert.equal(path?.match, '/a/b/c');
  assert.equal(path?.forward, '/a//b///c');
  // Dot segments are removed before slashes are merged, like in the upstream: both see /a/b.
  assert.equal(normalizePath('/a//../b')?.match, '/a/b');
  assert.equal(normalizePath('/a//../b')?.forward, '/a/b');
});

test('otherwise, the forwarded path keeps its spelling', () => {
  assert.equal(normalizePath('/%41%2fb%C3%a9')?.forward, '/A%2fb%C3%a9');
  assert.equal(normalizePath('/a\u00e9')?.forward, '/a%E9');
});

test('other escaped control characters stay escaped, and are ambiguous in loose mode', () => {
  for (const path of ['/%01', '/a%09b', '/Icon%0d', '/%1F', '/%7f']) {
    const normal = normalizePath(path);
    assert.deepEqual([normal?.forward, normal?.loose?.ambiguous], [path, true]);
  }
  assert.equal(normalizePath('/%250D%20')?.loose?.ambiguous, false);
});

test('NUL, line feeds, raw control characters, broken escapes and fragments are rejected', () => {
  for (const path of [
    '/%00',
    '/%0a',
    '/\u0001',
    '/%',
    '/%2',
    '/%zz',
    '/a%',
    '/a#b',
    '/a\u0100',
    '/ ',
  ]) {
    assert.equal(normalizePath(path), undefined, path);
  }
});

test('escaped slashes and backslashes are matched in both spellings', () => {
  const path = normalizePath('/a%2fb');
  assert.equal(path?.match, '/a%2Fb');
  assert.equal(path?.decoded, '/a/b');
  assert.equal(normalizePath('/a\\b')?.decoded, '/a/b');
  assert.equal(normalizePath('/a%5cb')?.decoded, '/a/b');
  assert.equal(normalizePath('/a%2f..%2fb')?.decoded, '/b');
});

test('escaped slashes among dot segments are rejected where the order of decoding matters', () => {
  for (const path of ['/v1/a/%2f../b', '/a\\b%2f..%2fR', '/a\\..%2fR']) {
    assert.equal(normalizePath(path), undefined, path);
  }
});

test('the received path cannot hide dot segments from the decoded spelling', () => {
  // The upstream gets /R. A limit that counted /a/R could be bypassed.
  assert.equal(normalizePath('/a\\x/../R')?.forward, '/R');
  assert.equal(normalizePath('/a\\x/../R')?.decoded, '/R');
});

test('a long path takes linear time', () => {
  // Quadratic time would be minutes.
  for (const part of [';', '/;', '%3b%', '/.', '%2f', '%2F;', '%C3%89']) {
    const path = `/${part.repeat(100_000)}`;
    assert.equal(typeof (normalizePath(path)?.forward ?? ''), 'string');
  }
});

const plainSegment = fc
  .string({ unit: fc.constantFrom(...'abcXYZ019-._~!$&()*+,;=:@'), minLength: 1, maxLength: 6 })
  .filter((s) => s !== '.' && s !== '..');
const canonicalPath = fc
  .array(plainSegment, { minLength: 1, maxLength: 4 })
  .map((segments) => `/${segments.join('/')}`);

/** Changes the spelling of a path, but not its meaning. */
function respell(path: string, choices: readonly number[]): string {
  let out = '';
  let i = 0;
  for (const char of path) {
    const choice = choices[i++ % choices.length] ?? 0;
    if (char === '/')
      out += ['/', '//', '/./', '/x/../', '/%2e/', '/y/%2E./', '/', '/'][choice % 8];
    else if (choice % 3 === 1) out += `%${char.charCodeAt(0).toString(16).padStart(2, '0')}`;
    else if (choice % 3 === 2)
      out += `%${char.charCodeAt(0).toString(16).padStart(2, '0').toUpperCase()}`;
    else out += char;
  }
  return out;
}

test('every spelling of a path is matched and counted as the path itself', () => {
  fc.assert(
    fc.property(
      canonicalPath,
      fc.array(fc.nat(100), { minLength: 1, maxLength: 40 }),
      (path, choices) => {
        const spelled = respell(path, choices);
        const normal = normalizePath(spelled);
        assert.equal(normal?.match, path, spelled);
        assert.equal(normal.decoded, path);
      },
    ),
    { numRuns: randomRuns(2_000) },
  );
});

const wildPath = fc
  .array(
    fc.constantFrom(
      'a',
      'R',
      '/',
      '/',
      '.',
      '..',
      '%2e',
      '%2F',
      '%2f',
      '%5C',
      '\\',
      '%61',
      '%25',
      '%252e',
      ';',
      '!',
      '%21',
    ),
    { maxLength: 14 },
  )
  .map((parts) => `/${parts.join('')}`);

test('Sluice reads a forwarded path like the upstream', () => {
  fc.assert(
    fc.property(wildPath, (path) => {
      const once = normalizePath(path);
      if (once === undefined) return;
      const again = normalizePath(once.forward);
      assert.ok(again);
      for (const mode of ['exact', 'loose'] as const) {
        const first = pathFor(mode, once);
        const second = pathFor(mode, again);
        assert.deepEqual(
          [second.forward, second.match, second.decoded],
          [first.forward, first.match, first.decoded],
        );
      }
      assert.ok(!/\/\.\.?(\/|$)/.test(once.forward), 'a dot segment is left');
      assert.ok(
        !/\/\.\.?(\/|$)|\/\//.test(once.decoded),
        'a dot segment is left in what is counted',
      );
    }),
    { numRuns: randomRuns(5_000) },
  );
});

/** The paths that frameworks with special rules serve for a target. */
function frameworkReadings(forward: string): string[] {
  const servlet = forward
    .replace(/;[^/]*/g, '')
    .replace(/%([0-9a-f]{2})/gi, (whole, hex: string) => {
      const char = String.fromCharCode(Number.parseInt(hex, 16));
      return /[\w./!;-]/.test(char) ? char : whole;
    });
  return [
    new URL(forward, 'http://base').pathname,
    new URL(servlet.replace(/\/{2,}/g, '/'), 'http://base').pathname,
  ].flatMap((path) => [path, path.toUpperCase(), `${path}/`]);
}

test('in loose mode, no framework serves another path than the one that was counted', () => {
  fc.assert(
    fc.property(wildPath, (path) => {
      const normal = normalizePath(path);
      if (normal === undefined || normal.loose?.ambiguous === true) return;
      const { forward, decoded } = pathFor('loose', normal);
      // The router requires the same rules for both readings of such a path.
      const counted = hasSlashInParameters(normal) ? [decoded, normal.loose?.match] : [decoded];
      for (const reading of frameworkReadings(forward)) {
        const plain = normalizePath(reading);
        assert.ok(plain);
        assert.ok(counted.includes(pathFor('loose', plain).decoded), `${path} read as ${reading}`);
      }
    }),
    { numRuns: randomRuns(10_000) },
  );
});

test('an escaped slash next to parameters is ambiguous if it gives more than two readings', () => {
  // A servlet container reads /a%2f/..%2F, and then /a/ or /.
  for (const path of ['/a%2f;/..%2F', '/a%2Fb;%2Fx', '/login;a=%2F1%5c']) {
    assert.equal(normalizePath(path)?.loose?.ambiguous, true, path);
  }
});

/** The paths that upstreams may derive by decoding slashes: all kinds, in every order. */
function upstreamReadings(forward: string): Set<string> {
  const out = new Set<string>();
  for (const kinds of [/%2f/gi, /%5c|\\/gi, /%2f|%5c|\\/gi]) {
    for (const mergeFirst of [false, true]) {
      let text = forward.replace(kinds, '/');
      if (text === forward) continue;
      if (mergeFirst) text = text.replace(/\/+/g, '/');
      out.add(resolveDots(text));
    }
  }
  return out;
}

/** Resolves `.` and `..` independently of the code under test. */
function resolveDots(path: string): string {
  const stack: string[] = [];
  const parts = path.slice(1).split('/');
  for (const [i, part] of parts.entries()) {
    if (part === '..') stack.pop();
    else if (part !== '.') stack.push(part);
    if (i === parts.length - 1 && (part === '.' || part === '..')) stack.push('');
  }
  return `/${stack.join('/')}`;
}

test('an upstream that decodes escaped slashes serves the path that was counted', () => {
  fc.assert(
    fc.property(wildPath, (path) => {
      const normal = normalizePath(path);
      if (normal === undefined) return;
      for (const reading of upstreamReadings(normal.forward)) {
        // A plain request for the path that the upstream serves has the same counter.
        assert.equal(normalizePath(reading)?.decoded, normal.decoded, `${path} read as ${reading}`);
      }
    }),
    { numRuns: randomRuns(10_000) },
  );
});

test('a run of escapes loses its case exactly if it is valid UTF-8', () => {
  // The first byte of a character determines the range of the second byte.
  const endsOfRanges = ['80', '8f', '90', '9f', 'a0', 'bf', 'c0'];
  const tails = endsOfRanges.flatMap((second) => [second, `${second}80`, `${second}bf80`]);

  for (let first = 0x80; first <= 0xff; first++) {
    for (const tail of tails) {
      const hex = `c389${first.toString(16)}${tail}`;
      const loose = normalizePath(`/${hex.replace(/../g, '%$&')}`)?.loose?.match;
      assert.equal(loose?.startsWith('/%c3%a9'), isUtf8(Buffer.from(hex, 'hex')), hex);
    }
  }
});
