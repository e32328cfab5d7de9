/** Runs the fuzzers of response-fuzz.ts briefly. The long test runs them with more cases. */
import { test } from 'node:test';
import { chosenSeed, randomRuns } from '../../support/inputs/random-runs.ts';
import { fuzzHttp1, fuzzHttp2 } from './response-fuzz.ts';

const runs = { seed: chosenSeed, numRuns: randomRuns(1_000) };

test('clients get their own response or an error, whatever an HTTP/1.1 upstream sends', (t) =>
  fuzzHttp1(t, runs));
test('clients get their own response or an error, whatever an HTTP/2 upstream sends', (t) =>
  fuzzHttp2(t, runs));
