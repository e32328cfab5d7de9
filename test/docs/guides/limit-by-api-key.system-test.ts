/** Runs each step of the guide to limits by API key. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { configOf, GUIDES, readFinalFile, withTenthOfRates } from '../../support/docs/guide.ts';
import { readRecipe } from '../../support/docs/markdown.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const FIRST_FILE = readRecipe('1. Limit each API key', GUIDES.apiKey);

/** Starts a file with a tenth of its rates, in front of an API that accepts every request. */
async function startApi(file: string) {
  await using stack = new AsyncDisposableStack();
  const api = stack.use(await startUpstream((_message, response) => void response.end()));
  const config = configOf(withTenthOfRates(file), { 'http://127.0.0.1:3000': api.url });
  const app = stack.use(await startInProcess(config));

  /** Sends a request with each key, or without a key for `undefined`. Returns how many passed. */
  const countAllowed = async (keys: readonly (string | undefined)[]): Promise<number> => {
    let allowed = 0;
    for (const key of keys) {
      const headers = key === undefined ? {} : { 'X-Api-Key': key };
      const { status } = await request({ port: app.port, headers });
      if (status === 200) allowed += 1;
    }
    return allowed;
  };

  const owned = stack.move();
  return { countAllowed, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

it('each API key gets its own quota, and so does a client without a key', async () => {
  await using api = await startApi(FIRST_FILE);

  assert.equal(await api.countAllowed(Array(61).fill('abc')), 60);
  assert.equal(await api.countAllowed(Array(61).fill(undefined)), 60);
  assert.equal(await api.countAllowed(['xyz']), 1);
});

it('the limit by IP address stops a client that makes up keys', async () => {
  await using api = await startApi(FIRST_FILE.replace('3000/1m', '3/1h'));

  assert.equal(await api.countAllowed(['a', 'b', 'c', 'd']), 3);
});

it('the override raises the limit of only the key with that hash', async () => {
  await using api = await startApi(readFinalFile(GUIDES.apiKey));

  assert.equal(await api.countAllowed(Array(61).fill('abc')), 61);
  assert.equal(await api.countAllowed(Array(61).fill('xyz')), 60);
});
