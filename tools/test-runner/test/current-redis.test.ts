/** `npm run test:redis` names its files one by one, so a renamed test must not drop out unseen. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { it } from 'node:test';
import { TESTS_OF_REDIS_REPLIES } from '../run.ts';

it('each file of npm run test:redis exists', () => {
  assert.deepEqual(
    TESTS_OF_REDIS_REPLIES.filter((file) => !existsSync(file)),
    [],
  );
});
