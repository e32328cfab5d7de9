import assert from 'node:assert/strict';
import { it } from 'node:test';
import { loadConfig } from '../../../src/config/load-config.ts';
import { findingsOf } from './findings.ts';

const BOTS = 'key: ip, match: { header:user-agent: "*bot*" }';

it('an except causes a warning if any client can fulfill all of its entries', () => {
  const findings = (except: string): string[] =>
    findingsOf({ a: `key: ip, except: { ${except} }`, all: 'key: ip' });

  const open = ['header:user-agent: Googlebot', 'method: GET', 'header:x-api-key: "partner-*"'];
  open.push('header:x-public-key: k7Qz', 'header:x-auth-user: admin');
  for (const except of open) assert.deepEqual(findings(except), ['open-except'], except);

  const closed = ['ip: 10.0.0.0/8', 'header:x-api-key: k7Qz', 'ip: 10.0.0.0/8, path: "*.css"'];
  for (const except of closed) assert.deepEqual(findings(except), [], except);
});

it('a route causes a warning if a client can leave all of its limits', () => {
  assert.deepEqual(findingsOf({ bots: BOTS }), ['evadable-route']);
  assert.deepEqual(findingsOf({ bots: BOTS, all: 'key: ip, mode: shadow' }), ['evadable-route']);
  assert.deepEqual(findingsOf({ a: 'key: ip, except: { path: "*.css" }' }).sort(), [
    'evadable-route',
    'open-except',
  ]);

  assert.deepEqual(findingsOf({ bots: BOTS, all: 'key: ip' }), []);
  assert.deepEqual(findingsOf({ bots: BOTS, all: 'key: ip, except: { ip: 10.0.0.0/8 }' }), []);
  assert.deepEqual(findingsOf({ office: 'key: ip, match: { ip: 10.0.0.0/8 }' }), []);
});

it('two limits that divide the requests leave no client unlimited', () => {
  const people = 'key: ip, except: { header:user-agent: "*bot*" }';
  assert.deepEqual(findingsOf({ bots: BOTS, people }), ['open-except']);
});

it('a limit with match does not protect against invented keys', () => {
  const keys = 'key: header:x-api-key, whenMissing: deny';
  assert.deepEqual(findingsOf({ keys, bots: BOTS }), ['made-up-keys']);
});

it('a limit with a condition does not make the override of another limit idle', () => {
  const a = 'key: ip, overrides: [{ key: 10.0.0.0/8, unlimited: true }]';
  assert.deepEqual(findingsOf({ a, other: 'key: ip' }), ['lower-limit']);
  assert.deepEqual(findingsOf({ a, other: 'key: ip, except: { ip: 10.0.0.0/8 }' }), []);
});

it('a condition needs the settings that provide its values', () => {
  assert.deepEqual(findingsOf({ a: 'key: ip, match: { jwt:plan: free }' }), ['no-jwt']);
  assert.deepEqual(findingsOf({ a: 'key: ip, except: { customer:team: a }' }), ['no-customers']);
});

it('forward auth cannot apply a limit that matches a field of the body', () => {
  const limits = { a: 'key: ip, match: { body:model: "gpt-*" }', all: 'key: ip' };
  assert.deepEqual(findingsOf(limits, 'forwardAuth: { listen: 127.0.0.1:9091 }'), ['idle-check']);
});

it('a path with a named segment or a query is rejected, because it would never match', () => {
  for (const path of ['/users/{id}', '/search?q=*']) {
    const limits = { a: `key: ip, match: { path: "${path}" }`, other: 'key: ip' };
    assert.deepEqual(findingsOf(limits), ['idle-condition'], path);
  }
});

it('an except for a host with capital letters is rejected, because hosts have none', () => {
  const findings = (condition: string): string[] =>
    findingsOf({ a: `key: ip, ${condition}`, other: 'key: ip' });
  assert.deepEqual(findings('except: { host: Shop.example, ip: 10.0.0.1 }'), ['idle-condition']);
  assert.deepEqual(findings('except: { host: shop.example, ip: 10.0.0.1 }'), []);
  assert.deepEqual(findings('match: { host: Shop.example }'), []);
});

it('each entry of a list is checked on its own', () => {
  const findings = (conditions: string): string[] =>
    findingsOf({ a: `key: ip, ${conditions}`, all: 'key: ip' });
  assert.deepEqual(findings('except: [{ ip: 10.0.0.1 }, { method: GET }]'), ['open-except']);
  assert.deepEqual(findings('match: [{ ip: 10.0.0.1 }, { path: login }]'), ['idle-condition']);

  const both = '[{ ip: 10.0.0.1 }, { ip: 10.0.0.2 }]';
  assert.deepEqual(findings(`match: ${both}, except: { ip: 10.0.0.1 }`), []);
  assert.deepEqual(findings(`match: ${both}, except: ${both}`), ['never-denies']);
});

it('a condition reads neither the route nor alternatives', () => {
  for (const field of ['route', 'header:x-id|ip']) {
    assert.deepEqual(findingsOf({ a: `key: ip, match: { ${field}: x }` }), ['bad-key-part']);
  }
});

it('an error about a mistyped condition does not show its secret', () => {
  for (const except of [
    '{ header:x-api-key:top-secret }',
    '{ header:x-api-key=top-secret }',
    '{ query:key:top-secret }',
    '{ header:x-api-key: first, top-secret }',
    '[header:x-api-key:top-secret]',
    '[{ header:x-api-key:top-secret|ip }]',
    '{ header:x-api-key: "top-secret }',
  ]) {
    const limits = `limits: { a: { key: ip, rate: 1/1s, except: ${except} } }`;
    const result = loadConfig(`routes: [{ respond: {}, limits: [a] }]\n${limits}`, 'a.yaml', {});
    assert.ok('errors' in result, except);
    assert.doesNotMatch(JSON.stringify(result.errors), /top-secret/);
  }
});
