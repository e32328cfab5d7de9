/** Bounds the CPU time of the most expensive requests that `npm run fuzz -- requests` has found. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { RepeatingShape, RulesBench } from './expensive-requests.ts';
import { maxCpuMsOf, startBench } from './expensive-requests.ts';

/** U+FDFA in UTF-8. It decomposes into 18 characters. */
const LIGATURE = '\xef\xb7\xba';

const MANY_READINGS = '/a.php/b.php/c.php/x%2Fy.a.b.c';

const USUAL = { rules: 'match', entry: 'proxy', parts: 1, end: '' } as const;
const LARGE = { ...USUAL, entry: 'forward auth' } as const;
const CLOSED_PATH = { ...USUAL, place: 'path', rules: 'closed paths', end: MANY_READINGS } as const;

const FINDS: Record<string, RepeatingShape> = {
  'invalid escapes in the names of a query': { ...LARGE, place: 'query names', piece: '%;' },
  'invalid escapes in the names of cookies': { ...LARGE, place: 'cookie names', piece: '%;' },
  'parameters that could be fields of the body': {
    ...LARGE,
    place: 'body names in the query',
    rules: 'match of ten names',
    piece: '\xc3\x89;',
  },
  'a path with many readings that grow when they are folded': {
    ...USUAL,
    place: 'path',
    parts: 98,
    piece: `.${LIGATURE}`,
    end: '%FF',
  },
  'a path with many readings under rules that deny': { ...CLOSED_PATH, piece: LIGATURE },
  'a path with many readings and invalid UTF-8': { ...CLOSED_PATH, piece: '\xffa%FFa' },
  'a path with many readings that must be escaped': { ...CLOSED_PATH, piece: '{' },
  'a path with many segments that are folded': { ...CLOSED_PATH, piece: '\xc3\x89/' },
  'a path with many segments that could be scripts': { ...CLOSED_PATH, piece: '.php/' },
  'a path that ten keys escape': { ...LARGE, place: 'path', rules: 'key', piece: ']' },
  'a named segment in many readings': {
    ...USUAL,
    place: 'named segment',
    piece: LIGATURE,
    end: MANY_READINGS,
  },
  'values of a body that grow when they are folded': {
    ...USUAL,
    place: 'JSON values',
    parts: 98,
    piece: LIGATURE,
  },
  'names of a multipart form that grow when they are folded': {
    ...USUAL,
    place: 'multipart names',
    parts: 98,
    piece: `${LIGATURE}a`,
  },
  'names of a form with many brackets': {
    ...USUAL,
    place: 'form names',
    parts: 1_000,
    piece: '/[\xc3\x89',
  },
  'credentials with many spellings': {
    ...LARGE,
    place: 'bearer tokens',
    piece: LIGATURE,
  },
  'many user agents': { ...LARGE, place: 'user agents', parts: 98, piece: LIGATURE },
  'a claim that is a long list': { ...LARGE, place: 'signed JWT', parts: 20_000, piece: 'A' },
};

describe('a request under ten rules', () => {
  let bench: RulesBench;
  before(async () => {
    bench = await startBench();
  });
  after(() => bench[Symbol.asyncDispose]());

  for (const [name, shape] of Object.entries(FINDS)) {
    it(`costs at most ${maxCpuMsOf(shape)} ms of CPU time with ${name}`, async (t) => {
      const { status, cpuMs } = await bench.measure(shape, 3);
      t.diagnostic(`${cpuMs} ms`);

      assert.equal(status, 200, 'the request passes all rules');
      assert.ok(cpuMs <= maxCpuMsOf(shape), `${cpuMs} ms`);
    });
  }
});
