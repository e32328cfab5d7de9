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

it('a pattern with a separator, and a host with its source, are valid', () => {
  for (const [key, pattern] of [
    ['header:x-user', '*|*'],
    ['header:x-user', 'auth0|*'],
    ['host', 'host=example.com'],
  ]) {
    const overrides = `[{ key: "${pattern}", deny: true }]`;
    const findings = findingsOf({ a: `key: ${key}, overrides: ${overrides}` });
    assert.ok(!findings.includes('idle-override'), pattern);
  }
});

it('an address is valid only where it stands in for a missing key', () => {
  const findings = (settings: string, key = 'ip=192.0.2.7') =>
    findingsOf({ a: `${settings}, overrides: [{ key: "${key}", unlimited: true }]` });

  assert.ok(!findings('key: header:x-user').includes('idle-override'));
  assert.deepEqual(findings('key: header:x-user', 'ip=192.0.2.*'), ['idle-override']);
  assert.deepEqual(findings('key: header:x-user, whenMissing: skip'), ['idle-override']);
  assert.deepEqual(findings('key: host'), ['idle-override']);
});
