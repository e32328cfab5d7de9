import assert from 'node:assert/strict';
import { it } from 'node:test';
import { loadConfig } from '../../../src/config/load-config.ts';
import { findingsOf } from './findings.ts';

const JWT = 'jwt: { jwks: https://id.example/keys, issuer: https://id.example, audience: api }';
const REDIS = 'redis: { url: redis://127.0.0.1:6379 }';
const PEERS = 'peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }';

function findingsOfBan(settings: string, more = ''): string[] {
  return findingsOf(
    { banning: `ban: { for: 10m, after: 600 }, ${settings}`, other: 'key: ip' },
    more,
  );
}

it('a key can be banned if each of its alternatives belongs to one client', () => {
  const keys = ['ip', 'jwt:sub', 'header:x-api-key|ip', 'cookie:session', '[body:username, ip]'];
  keys.push('header:x-session-id', 'header:x-user-token');
  for (const key of keys) assert.deepEqual(findingsOfBan(`key: ${key}`, JWT), [], key);
});

it('a key that clients can share or send for others cannot be banned', () => {
  const keys = [
    'global',
    'body:username',
    'body:password',
    'header:x-api-key-id',
    'header:x-auth-email',
    'query:authUser',
    'header:x-public-key',
    'header:idempotency-key',
    'query:sort_key',
    'header:x-user|ip',
    'header:x-api-key|path',
    '[jwt:sub|host, header:x-user|ip]',
  ];
  for (const key of keys) assert.deepEqual(findingsOfBan(`key: ${key}`, JWT), ['shared-ban'], key);
});

it('a ban excludes the settings that deny clients within their limit', () => {
  for (const setting of [
    'lease: auto',
    'wait: 1s',
    'cost: llm-tokens',
    'charge: { status: 401 }',
  ]) {
    assert.deepEqual(findingsOfBan(`key: ip, ${setting}`, REDIS), ['unfair-ban'], setting);
  }
  assert.ok(findingsOfBan('key: ip, algorithm: concurrency, max: 1').includes('unfair-ban'));
  assert.deepEqual(findingsOfBan('key: ip, charge: { status: 401 }, reserve: 0'), []);
});

it('a ban excludes a reservation that only a route asks for', () => {
  const file = {
    routes: [{ respond: {}, limits: [{ limit: 'a', cost: { response: 'bytes' } }] }],
    limits: { a: { key: 'ip', rate: '100/1m', ban: '10m' } },
  };
  const result = loadConfig(JSON.stringify(file), 'sluice.yaml', {});
  assert.equal('errors' in result && result.errors[0]?.code, 'unfair-ban');
});

it('a ban excludes otherwise, also if only one of the routes has it', () => {
  const file = {
    routes: [
      { match: { path: '/strict' }, respond: {}, limits: ['a'] },
      { respond: {}, limits: [{ limit: 'a', otherwise: { respond: {} } }] },
    ],
    limits: { a: { key: 'ip', rate: '100/1m', ban: '10m' } },
  };
  const result = loadConfig(JSON.stringify(file), 'sluice.yaml', {});
  assert.equal('errors' in result && result.errors[0]?.code, 'idle-ban');
});

it('a rate gets the advice of 600 denials, unless it has charge', () => {
  const findings = (settings: string): string[] => findingsOf({ a: `key: ip, ${settings}` });
  assert.deepEqual(findings('ban: { for: 10m, after: 599 }'), ['early-ban']);
  assert.deepEqual(findings('ban: { for: 10m, after: 600 }'), []);
  assert.deepEqual(findings('ban: 10m, charge: { status: 401 }, reserve: 0'), []);
});

it('a trap by address gets a warning unless it spares browsers', () => {
  const findings = (settings: string): string[] => {
    const file = `
routes: [{ respond: {}, limits: [trap] }]
limits: { trap: { deny: true, ban: 1h, ${settings} } }`;
    const result = loadConfig(file, 'sluice.yaml', {});
    return ('errors' in result ? result.errors : result.warnings).map(({ code }) => code);
  };
  const trap = 'key: ip, match: { path: /.env }';
  const browsers = 'header:sec-fetch-site: "*"';

  assert.deepEqual(findings(trap), ['browser-trap']);
  assert.deepEqual(findings(`${trap}, except: { ${browsers}, ip: 10.0.0.0/8 }`), ['browser-trap']);
  assert.deepEqual(findings(`${trap}, except: { ${browsers} }`), []);
  assert.deepEqual(findings(`${trap}, except: [{ ip: 10.0.0.0/8 }, { ${browsers} }]`), []);
  assert.deepEqual(findings('key: ip, match: { header:user-agent: "*sqlmap*" }'), []);
  assert.deepEqual(findings('key: header:x-api-key, match: { path: /.env }'), []);
});

it('the exception for browsers causes a warning only on a limit without ban', () => {
  const spared = 'key: ip, except: { header:sec-fetch-site: "*" }';
  assert.deepEqual(findingsOf({ a: `${spared}, ban: { for: 10m, after: 600 }` }), []);
  assert.ok(findingsOf({ a: spared }).includes('open-except'));
});

it('mesh and gossip can ban at the first denial after failed logins', () => {
  for (const sharing of ['mesh', 'gossip']) {
    const failures = 'charge: { status: 401 }, reserve: 0';
    const findings = (ban: string): string[] =>
      findingsOf({ a: `key: ip, ${failures}, sharing: ${sharing}, ban: ${ban}` }, PEERS);
    assert.deepEqual(findings('10m'), []);
  }
});

it('mesh and gossip need a ban of ten intervals, so that it ends at most 10% late', () => {
  const peers = PEERS.replace('{', '{ interval: 3s,');
  for (const sharing of ['mesh', 'gossip']) {
    const findings = (time: string): string[] =>
      findingsOf({ a: `key: ip, sharing: ${sharing}, ban: { for: ${time}, after: 600 }` }, peers);
    assert.deepEqual(findings('29s'), ['slow-interval']);
    assert.deepEqual(findings('30s'), []);
  }
});
