/** Random responses, with another seed in each run. A failure reports its seed. */
import { test } from 'node:test';
import { fuzzFloods, fuzzHttp1, fuzzHttp2 } from './response-fuzz.ts';

test('clients get their own response or an error from HTTP/1.1 upstreams', (t) =>
  fuzzHttp1(t, { numRuns: 3_000 }));
test('clients get their own response or an error from HTTP/2 upstreams', (t) =>
  fuzzHttp2(t, { numRuns: 3_000 }));
test('upstreams that send endlessly do not exhaust the memory', (t) =>
  fuzzFloods(t, { numRuns: 100 }));
