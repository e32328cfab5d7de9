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
