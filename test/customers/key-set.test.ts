/** A key set of the largest size does not block the event loop. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { systemClock } from '../../src/base/clock.ts';
import { parseKeySet } from '../../src/customers/key-set.ts';

const KEY = { ...generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }), kid: 'a' };

function parse(keys: readonly unknown[]): ReturnType<typeof parseKeySet> {
  return parseKeySet(JSON.stringify({ keys }), systemClock);
}

it('keeps only the members that a verification needs, because jose copies them', async () => {
  const { keys, problem } = await parse([
    { ...KEY, x5c: ['MIIC'], issuer: { name: 'acme' } },
    { ...KEY, kid: [{}, {}] },
  ]);
  assert.deepEqual([keys, problem], [[KEY], 'key 2: it is malformed']);
});

it('lets other work run while it examines many keys', async () => {
  const parsed = parse(Array.from({ length: 200 }, () => KEY));
  assert.equal(await Promise.race([parsed, nextIteration('other work')]), 'other work');
  assert.equal((await parsed).keys.length, 200);
});

it('refuses a set with an entry that is not an object', async () => {
  for (const entry of [null, [], 'key', 1]) {
    await assert.rejects(parse([KEY, entry]), /not a JSON Web Key Set/);
  }
});
