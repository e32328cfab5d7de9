import assert from 'node:assert/strict';
import { it } from 'node:test';
import { findingsOf } from './findings.ts';

it('a final * is valid after overrides that treat some keys differently', () => {
  const lists = [
    '[{ key: "10.1.*", rate: 30/1m }, { key: "*", unlimited: true }]',
    '[{ key: 10.0.0.0/8, unlimited: true }, { key: "*", deny: true }]',
  ];
  for (const overrides of lists) {
    assert.deepEqual(findingsOf({ a: `key: ip, overrides: ${overrides}` }), []);
  }
});

it('a pattern with the prefix of the first alternative is refused', () => {
  const findings = (pattern: string) =>
    findingsOf({ a: `key: query:id|ip, overrides: [{ key: "${pattern}", deny: true }]` });

  assert.deepEqual(findings('query:id=partner-*'), ['idle-override']);
  assert.ok(!findings('partner-*').includes('idle-override'));
  assert.ok(!findings('ip=10.*').includes('idle-override'));
});
