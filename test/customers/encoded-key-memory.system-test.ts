/** The cache for the two IDs of encoded keys does not grow with the number of limits. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { it } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { hashInUseOf } from '../../src/customers/key-owners.ts';
import { escapeValue } from '../../src/request/keys/key-text.ts';
import { idOf, setup } from './caller-setup.ts';

setFlagsFromString('--expose-gc');
const collectGarbage: () => void = runInNewContext('gc');

function heapBytes(): number {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

it('keeps the IDs of Base64 keys once for all limits with the same source', async () => {
  const { records } = setup();
  await records.put([{ kind: 'customer', client: idOf('header:x-api-key=known'), value: {} }]);
  const keys = Array.from({ length: 4_000 }, (_, i) =>
    escapeValue(hash('sha256', String(i), 'base64')),
  );
  const usedHasher = () => {
    // Each limit has its own object for a source.
    const source = { kind: 'header', name: 'x-api-key' } as const;
    const hasher = hashInUseOf(records);
    for (const key of keys) hasher(key, source);
    return hasher;
  };

  const empty = heapBytes();
  const hashers = [usedHasher()];
  const withOne = heapBytes();
  for (let i = 0; i < 20; i++) hashers.push(usedHasher());
  const growth = heapBytes() - withOne;

  const first = withOne - empty;
  assert.ok(growth < first, `${hashers.length} limits add ${growth} bytes to the ${first} of one`);
});
