/** The work for a field depends neither on its invalid escapes nor on the number of rules. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exceptionsDuring } from './exceptions.ts';
import { LIGATURE, rulesOn, startWithRules } from './long-paths.ts';

test('invalid escapes in a query or in cookies cause no exceptions', async () => {
  await using gateway = await startWithRules([...rulesOn('query:q', 1), ...rulesOn('cookie:q', 1)]);
  const exceptionsFor = (text: string) =>
    exceptionsDuring(async () => {
      const fields = `${text}=1;q=${text}`;
      assert.equal(await gateway.statusOf(`/x?${fields}`, { cookie: fields }), 200);
    });

  await exceptionsFor('a');
  assert.equal(await exceptionsFor('%FFa%'), await exceptionsFor('a'));
});

for (const source of ['query:q', 'cookie:q', 'header:q']) {
  test(`ten rules on ${source} fold no more text than one rule`, async (t) => {
    await using one = await startWithRules(rulesOn(source, 1));
    await using ten = await startWithRules(rulesOn(source, 10));
    const { mock } = t.mock.method(String.prototype, 'normalize');
    const value = LIGATURE.repeat(100);
    const headers = { cookie: `q=${value}`, q: value };

    assert.equal(await one.statusOf(`/x?q=${value}`, headers), 200);
    const steps = mock.callCount();
    assert.ok(steps > 0);
    assert.equal(await ten.statusOf(`/x?q=${value}`, headers), 200);
    assert.equal(mock.callCount(), 2 * steps);
  });
}
