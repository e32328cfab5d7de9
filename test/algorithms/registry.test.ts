import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Policy } from '../../src/algorithms/policy.ts';
import { ALGORITHM_NAMES, ALGORITHMS, algorithmOf } from '../../src/algorithms/registry.ts';
import { configJsonSchema } from '../../src/config/schema/json-schema.ts';

test('every algorithm has its own code in Lua and its own counter names', () => {
  const numbers = {
    rates: [{ count: 1, windowMs: 60_000 }],
    burst: 1,
    max: 1,
    permitTtlMs: 1_000,
  };
  const policies = ALGORITHM_NAMES.flatMap((name): readonly Policy[] =>
    ALGORITHMS[name].policies(numbers),
  );
  for (const idOf of [
    (policy: Policy) => algorithmOf(policy).luaArguments(policy)[0],
    (policy: Policy) => algorithmOf(policy).stateId(policy),
  ]) {
    assert.equal(new Set(policies.map(idOf)).size, ALGORITHM_NAMES.length);
  }
});

test('the settings of every algorithm exist', () => {
  const schema = JSON.stringify(configJsonSchema());
  for (const name of ALGORITHM_NAMES) {
    for (const setting of ALGORITHMS[name].settings)
      assert.ok(schema.includes(`"${setting}":{`), setting);
  }
});
