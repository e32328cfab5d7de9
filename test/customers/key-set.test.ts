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

it('refuses a response with too many values before it is parsed', async (t) => {
  const many = (count: number, item: (name: string) => string): string =>
    Array.from({ length: count }, (_, i) => item(`"${i.toString(36)}"`)).join();
  const fillings = [
    `[${many(300_000, () => '{}')}]`,
    `[${many(80_000, (name) => `{${name}:0}`)}]`,
    `{${many(100_000, (name) => `${name}:0`)}}`,
    '['.repeat(500_000) + ']'.repeat(500_000),
  ];

  const parseJson = t.mock.method(JSON, 'parse');
  for (const filling of fillings) {
    const json = `{"keys":[${JSON.stringify(KEY)}],"other":${filling}}`;
    await assert.rejects(parseKeySet(json, systemClock), /has more than \d+ JSON values/);
  }
  assert.equal(parseJson.mock.callCount(), 0);
});

it('accepts the largest number of keys, with the members that issuers usually add', async () => {
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const key = {
    ...publicKey.export({ format: 'jwk' }),
    ...{ kid: 'a', alg: 'ES256', use: 'sig', key_ops: ['verify'], ext: true },
  };
  // Keys for encryption are not imported, which keeps this test quick.
  const others = Array.from({ length: 2_499 }, () => ({ ...key, use: 'enc' }));
  const { keys, problem } = await parse([...others, key]);
  assert.deepEqual([keys.length, problem], [1, undefined]);
});
