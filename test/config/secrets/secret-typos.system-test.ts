/**
 * Removes, replaces and inserts one character around a literal secret, in each setting that can hold one. No
 * error or warning may contain the secret, because they reach the log and other instances.
 */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the notation of files
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parse, stringify } from 'yaml';
import { loadConfig } from '../../../src/config/load-config.ts';
import { randomRuns } from '../../support/inputs/random-runs.ts';

/** Each half of each secret contains the marker, so that a part of a secret is found, too. */
const MARKER = /zq7/i;
const SECRETS = ['zq7aaaaaaaaaazq7', 'zq7aaaaa.a/a:zq7=='];
const TYPED = [...' \n:=,-x"}'];
/** Typos are made in this many characters before a secret, and after it. */
const REACH = { before: 3, after: 3 };
/** Each typo is made in one of the four samples of a setting, and at night in all of them. */
const STRIDE = Math.ceil(4 / randomRuns(4));

const BASE = 'upstreams: { api: { servers: [http://a] } }\n';
const ROUTE = 'routes: [{ upstream: api }]\n';
const limitWith = (setting: string): string =>
  `limits: { a: { key: header:x-api-key, rate: 1/1s, ${setting} } }\n` +
  'routes: [{ upstream: api, limits: [a] }]';
const PEERS = 'listen: 127.0.0.1:7946, discovery: { hosts: [a:7946] }';

const SETTINGS = [
  'admin: { token: SECRET, listen: 127.0.0.1:9088 }',
  'admin: { token: "${TOKEN:-SECRET}" }',
  'admin: { tokens: { ci: SECRET } }',
  'admin: { tokens: { ci: { may: [read], token: SECRET } } }',
  'forwardAuth: { token: SECRET }',
  'redis: { url: redis://a, username: bob, password: SECRET }',
  'redis: { url: redis://a, password: "SECRET" }',
  'redis: { url: redis://bob:ENCODED@a }',
  'redis: { url: "redis://:ENCODED@${HOST}" }',
  'redis: { cluster: [redis://:ENCODED@a] }',
  'redis: { sentinel: { name: a, nodes: [a:1], password: SECRET } }',
  'etcd: { endpoints: [http://a], keyPrefix: a, username: bob, password: SECRET }',
  `peers: { ${PEERS}, secret: SECRET }`,
  `peers: { ${PEERS}, secret: [SECRET, bbbbbbbbbbbbbbbb] }`,
  'jwt: { jwks: https://a/keys?sig=SECRET, issuer: a, audience: a }',
  'tracing: { endpoint: http://a, headers: { x-api-key: SECRET } }',
  'block: [192.0.2.1, header:x-api-key=SECRET]',
  'exempt: [query:api_key=SECRET, 192.0.2.1]',
  'exempt: [header:x-internal=SECRET]',
  'routes: [{ upstream: api, requestHeaders: { set: { x-api-key: SECRET } } }]',
  limitWith('overrides: [{ key: SECRET, rate: 2/1s }]'),
  limitWith('except: { header:x-api-key: SECRET }'),
  limitWith('match: { query:key: [a, SECRET] }'),
];

function load(settings: string) {
  const text = BASE + (settings.includes('upstream') ? '' : ROUTE) + settings;
  return loadConfig(text, 'sluice.yaml', { HOST: 'a' });
}

/** Yields the text with one character removed, replaced or inserted. */
function* typosOf(text: string): Generator<string> {
  const start = text.indexOf('zq7');
  const end = text.lastIndexOf('zq7') + 'zq7'.length;
  for (let at = start - REACH.before; at < end + REACH.after; at++) {
    // The second character of the secret stands for all others.
    if (at > start + 1 && at < end) continue;

    const before = text.slice(0, at);
    yield before + text.slice(at + 1);
    for (const character of TYPED) {
      yield before + character + text.slice(at);
      yield before + character + text.slice(at + 1);
    }
  }
}

/** Returns the setting with each secret, in the flow style and in the block style of YAML. */
function samplesOf(setting: string): string[] {
  return SECRETS.flatMap((secret) => {
    const flow = setting.replace('SECRET', secret).replace('ENCODED', encodeURIComponent(secret));
    return [`${flow}\n`, stringify(parse(flow))];
  });
}

describe('no typo reveals the secret', () => {
  for (const setting of SETTINGS) {
    it(`in ${setting.split('\n')[0]}`, () => {
      for (const [offset, sample] of samplesOf(setting).entries()) {
        const valid = load(sample);
        assert.ok('config' in valid, JSON.stringify(valid));

        for (const text of typosOf(sample).filter((_, i) => (i + offset) % STRIDE === 0)) {
          const result = load(text);
          const report = JSON.stringify('errors' in result ? result.errors : result.warnings);
          assert.ok(!MARKER.test(report), `${text}\n${report}`);
        }
      }
    });
  }
});
