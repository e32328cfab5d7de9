/** The work for a path depends neither on its invalid escapes nor on the number of rules. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exceptionsDuring } from './exceptions.ts';
import { LIGATURE, LONG_PATHS, rulesOn, startWithRules } from './long-paths.ts';

test('invalid escapes in a path cause no exceptions', async () => {
  await using gateway = await startWithRules([...rulesOn('path', 1), ...rulesOn('param:id', 1)]);
  const exceptionsFor = (padding: string) =>
    exceptionsDuring(async () => {
      for (const pathWith of LONG_PATHS) await gateway.statusOf(pathWith(padding));
    });

  await exceptionsFor('a');
  assert.equal(await exceptionsFor('%FFa%C3'), await exceptionsFor('a'));
});

for (const source of ['path', 'param:id'] as const) {
  test(`ten rules on ${source} fold no more text than one rule`, async (t) => {
    await using one = await startWithRules(rulesOn(source, 1));
    await using ten = await startWithRules(rulesOn(source, 10));
    const { mock } = t.mock.method(String.prototype, 'normalize');
    const path = `/x${LIGATURE.repeat(896)}${'.a'.repeat(40)}`;

    assert.equal(await one.statusOf(path), 200);
    const steps = mock.callCount();
    assert.equal(await ten.statusOf(path), 200);
    assert.equal(mock.callCount(), 2 * steps);
    // One pass over the path takes 28 steps of 32 characters, and the path has 32 readings.
    assert.ok(steps > 0 && steps <= 4 * 28, `${steps} steps`);
  });
}

test('a long path keeps its readings', async () => {
  await using gateway = await startWithRules([{ path: '*/café' }, { 'param:id': '*école' }]);

  for (const piece of ['a', '\xffa', `${LIGATURE}.`]) {
    const padding = piece.repeat(800);
    assert.equal(await gateway.statusOf(`/x${padding}/CAF%C3%89.json`), 403);
    assert.equal(await gateway.statusOf(`/x${padding}%C3%89cole.json`), 403);
    assert.equal(await gateway.statusOf(`/x${padding}/CAF%C3%89S.json`), 200);
  }
});
