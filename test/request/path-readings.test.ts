/** The shortcuts for the readings of a path change no route, limit or key. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { Router } from '../../src/proxy/router.ts';
import {
  HIDDEN_DOT_SEGMENT,
  normalizePath,
  normalizeReading,
  normalizeStartOfReading,
} from '../../src/request/normalize-path.ts';
import { normalizeDescribed } from '../../src/request/normalized-request.ts';
import {
  addShorterReadings,
  allReadingsOf,
  firstReadingsOf,
  mayHideDotSegment,
} from '../../src/request/path-readings.ts';
import { original } from '../support/inputs/original-request.ts';
import { randomRuns } from '../support/inputs/random-runs.ts';
import { route } from '../support/instances/proxy.ts';

const PIECES = ['/', '%2F', '%5c', '.', '.a', '.php', '.PHP', ';', 'a', '%C3%89'];
const MAX_PIECES = 10;

test('readings need no full normalization unless the path may hide a dot segment', () => {
  const names = fc.string({ unit: fc.constantFrom(...PIECES), maxLength: MAX_PIECES });
  const property = fc.property(names, (name) => {
    const path = normalizePath(`/${name}`);
    if (path === undefined || mayHideDotSegment(path.match)) return;
    for (const reading of allReadingsOf(path)) assert.doesNotMatch(reading, HIDDEN_DOT_SEGMENT);
    if (path.loose?.ambiguous) return;

    const readings = firstReadingsOf(path);
    for (const reading of readings) {
      assert.deepEqual(normalizeStartOfReading(reading, MAX_PIECES), normalizeReading(reading));
      addShorterReadings(readings, reading);
    }
  });
  fc.assert(property, { numRuns: randomRuns(30_000) });
});

/** Routes a request with one route for the pattern, and one for all other paths. */
function routed(pattern: string, uri: string) {
  const router = new Router([route({ name: 'limited', match: { path: pattern } }), route()]);
  const request = normalizeDescribed(original({ uri }), router.trustedProxies);
  router.find(request);
  return request;
}

test('escaped slashes cannot hide that a reading matches the longest pattern', () => {
  for (const uri of ['/a%2Fb.json', '/a/%2F%5Cb.json', '/a/b%2F.json']) {
    assert.equal(routed('/a/b', uri).error?.code, 'ambiguous_path', uri);
  }
});

test('a reading does not match a pattern that has fewer segments', () => {
  const request = routed('/a/b', '/a%2Fb%2Fc%2Fd.json');
  assert.deepEqual([request.error, request.route], [undefined, 'all']);
});

test('the key of a reading has all of its segments', () => {
  const request = routed('/a/*', '/index.php/a/b%2Fc%2Fd%2Fe');
  assert.deepEqual([request.route, request.path], ['limited', '/a/b/c/d/e']);
});

test('a front controller ends at the last .php that a path follows', () => {
  assert.equal(routed('/login', '/a.php.php/login').route, 'limited');
  assert.equal(routed('/login.php', '/a.php.phplogin.php').route, 'limited');
});
