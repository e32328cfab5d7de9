/** Tests which changes a reload applies, and how it describes them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Config } from '../../../src/config/config.ts';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { diffConfigs, planReload } from '../../../src/config/reload/plan-reload.ts';
import { SMALL } from '../../support/inputs/config-fixtures.ts';

function config(text: string): Config {
  const result = loadConfig(text, 'f', {});
  assert.ok(
    'config' in result,
    'errors' in result ? result.errors.map(formatConfigError).join('\n') : '',
  );
  return result.config;
}

const before = config(SMALL);
const changesOf = (text: string, from = before): string[] =>
  diffConfigs(from, config(text)).map((change) =>
    change.needsRestart ? `${change.text} (restart)` : change.text,
  );

test('equivalent files have no differences', () => {
  assert.deepEqual(
    changesOf(`# a comment\nheaders: draft\n${SMALL.replace('100/1m', '100/60s')}`),
    [],
  );
});

test('changed settings are reported with their old values', () => {
  assert.deepEqual(
    changesOf(`headers: both\n${SMALL.replace('100/1m', '[10/1s, 200/1m]')}    cost: 2\n`),
    [
      'headers draft → both',
      'limit per-client: rate 100/1m → [10/1s, 200/1m]',
      'limit per-client: cost.request 1 → 2',
    ],
  );
});

test('entries are added, removed and reordered', () => {
  const two = SMALL.replace(
    '  - upstream: api',
    '  - name: first\n    match: { path: /a }\n    upstream: api\n  - name: second\n    upstream: api',
  );
  assert.deepEqual(changesOf(two), [
    'route first added',
    'route second added',
    'route route-1 removed',
  ]);
  const a =
    'routes:\n  - { name: a, match: { path: /a }, upstream: u }\n' +
    '  - { name: b, match: { path: /b }, upstream: u }\n';
  const b =
    'routes:\n  - { name: b, match: { path: /b }, upstream: u }\n' +
    '  - { name: a, match: { path: /a }, upstream: u }\n';
  const u = 'upstreams: { u: { servers: [http://127.0.0.1:1] } }\n';
  assert.deepEqual(changesOf(u + b, config(u + a)), ['order of routes changed']);
});

test('maxBodyBytes of a route changes without a restart', () => {
  const text = (setting: string): string =>
    'upstreams: { u: { servers: [http://127.0.0.1:1] } }\n' +
    `routes: [{ name: uploads, upstream: u, ${setting} }]\n`;
  assert.deepEqual(changesOf(text('maxBodyBytes: 1GiB'), config(text(''))), [
    'route uploads: maxBodyBytes default → 1GiB',
  ]);
});

test('settings that need a restart are marked', () => {
  const head =
    'listen: 127.0.0.1:81\nadmin: { listen: 127.0.0.1:82 }\nserver: { maxBodyBytes: 1MiB }\n' +
    'log: { access: off }\nmemory: { maxKeys: 5 }\n';
  assert.deepEqual(changesOf(head + SMALL), [
    'listen 127.0.0.1:8080 → 127.0.0.1:81 (restart)',
    'admin.listen 127.0.0.1:9088 → 127.0.0.1:82 (restart)',
    'server.maxBodyBytes none → 1MiB (restart)',
    'log.access 1 → off (restart)',
    'memory.maxKeys 1000000 → 5 (restart)',
  ]);
});

test('neither secrets nor the keys of clients are shown', () => {
  const text = (n: number): string =>
    `admin: { token: long-enough-secret${n} }\nredis: { url: "redis://:secret${n}@h" }\n` +
    `${SMALL.replace('key: ip', 'key: header:k')}    overrides: [{ key: secret${n}, rate: ` +
    '1/1s }]\n';
  assert.deepEqual(changesOf(text(2), config(text(1))), [
    'admin.token changed',
    'redis.password changed (restart)',
    'limit per-client: overrides changed',
  ]);
  assert.deepEqual(
    changesOf(text(1)).filter((line) => /secret/.test(line)),
    [],
  );
  assert.ok(changesOf(text(1)).includes('admin.token set'));
});

test('a reload keeps settings that need a restart and applies the rest', () => {
  const loaded = config(
    'listen: 127.0.0.1:81\nadmin: { listen: 127.0.0.1:82 }\nheaders: none\n' +
      `${SMALL.replace('100/1m', '7/1m')}`,
  );
  const plan = planReload(before, loaded);
  assert.ok('config' in plan);
  assert.deepEqual([plan.config.listen, plan.config.admin], [before.listen, before.admin]);
  assert.deepEqual([plan.config.headers, plan.config.limits], ['none', loaded.limits]);
  assert.deepEqual(plan.changes, diffConfigs(before, loaded));
});

test('a reload keeps the address of the rate limit service, which new workers would use', () => {
  const withService = (settings: string): Config =>
    config(`redis: { url: redis://h }\nrateLimitService: { xds: { server: 'x:1' }, ${settings} }`);
  const running = withService('listen: 127.0.0.1:81');

  const plan = planReload(running, withService('listen: 127.0.0.1:82, mode: shadow'));
  assert.ok('config' in plan);
  assert.deepEqual(plan.config.rateLimitService, { ...running.rateLimitService, mode: 'shadow' });
});

test('a reload keeps the key prefixes, so that new workers share the counters of the others', () => {
  const withPrefix = (prefix: string): Config =>
    config(
      `redis: { url: redis://h, keyPrefix: ${prefix} }\n` +
        `etcd: { endpoints: [http://e:1], keyPrefix: ${prefix} }\n${SMALL}`,
    );

  const plan = planReload(withPrefix('old'), withPrefix('new'));
  assert.ok('config' in plan);
  assert.deepEqual([plan.config.redis?.keyPrefix, plan.config.etcd?.keyPrefix], ['old', 'old']);
  assert.deepEqual(
    plan.changes.map(({ text, needsRestart }) => [text, needsRestart]),
    [
      ['redis.keyPrefix old → new', true],
      ['etcd.keyPrefix old → new', true],
    ],
  );
});

test('a change that needs a restart is reported once', () => {
  const loaded = config(`listen: 127.0.0.1:81\n${SMALL}`);
  const first = planReload(before, loaded);
  assert.ok('config' in first);
  assert.deepEqual(
    first.changes.map((change) => change.needsRestart),
    [true],
  );
  const second = planReload(first.config, loaded, diffConfigs(loaded, loaded));
  assert.ok('config' in second);
  assert.deepEqual(second.changes, []);
});

test('credentials apply at once, unless the address differs from the running one', () => {
  const stores = (redis: string, etcd: string, password: string): Config =>
    config(
      `redis: { url: "${redis}", password: ${password} }\n` +
        `etcd: { endpoints: ["${etcd}"], keyPrefix: k, username: u, password: ${password} }\n` +
        SMALL,
    );
  const reload = (running: Config, lastLoaded: Config, loaded: Config) => {
    const plan = planReload(running, loaded, diffConfigs(lastLoaded, loaded));
    assert.ok('config' in plan);
    const applied = plan.changes.filter((change) => !change.needsRestart).map(({ text }) => text);
    const passwords = [plan.config.redis?.password, plan.config.etcd?.password];
    return { running: plan.config, applied, passwords };
  };
  const started = stores('redis://h', 'http://e:1', 'old');
  const renewed = stores('redis://h', 'http://e:1', 'new');
  const both = ['redis.password changed', 'etcd.password changed'];
  assert.deepEqual(reload(started, started, renewed).applied, both);

  for (const url of ['redis://other', 'redis://h:1', 'redis://h/1', 'rediss://h']) {
    const moved = stores(url, 'https://e:1', 'old');
    const movedAndRenewed = stores(url, 'https://e:1', 'new');
    const second = reload(reload(started, started, moved).running, moved, movedAndRenewed);
    assert.deepEqual([second.applied, second.passwords], [[], ['old', 'old']]);

    const back = reload(second.running, movedAndRenewed, renewed);
    assert.deepEqual([back.applied, back.passwords], [both, ['new', 'new']]);
    assert.equal(back.running.redis?.isAddressPending, undefined);
  }
});

test('a reload is rejected if it needs a Redis that was not configured at start', () => {
  const plan = planReload(before, config(`redis: { url: redis://h }\n${SMALL}`));
  assert.ok('error' in plan);
  assert.match(plan.error, /^limit per-client is shared through Redis, .*restart/);
  assert.ok(
    'config' in
      planReload(before, config(`redis: { url: redis://h }\n${SMALL}    sharing: local\n`)),
  );
});

test('tracing needs a restart, and the values of its header fields are never shown', () => {
  const block = (key: string, sample: number): string =>
    `${SMALL}tracing: { endpoint: http://127.0.0.1:4318, sample: ${sample}, headers: ` +
    `{ x-key: ${key} } }\n`;
  assert.deepEqual(changesOf(block('hush', 0.5), config(block('secret', 1))), [
    'tracing.sample 1 → 0.5 (restart)',
    'tracing.headers changed (restart)',
  ]);
  const plan = planReload(before, config(block('hush', 1)));
  assert.ok('config' in plan && plan.config.tracing === undefined);
});

test('a reload cannot remove an issuer whose tokens stay valid', () => {
  const withIssuers = (others: string): Config =>
    config(`${SMALL}jwt: { jwks: https://a/k, issuer: a, audience: x, otherIssuers: ${others} }`);
  const one = withIssuers('{}');
  const two = withIssuers('{ b: { jwks: https://b/k, issuer: b, audience: x } }');

  assert.ok('error' in planReload(two, one));
  const added = planReload(one, two);
  assert.ok('changes' in added);
  assert.deepEqual(
    added.changes.map(({ needsRestart }) => needsRestart),
    [true],
  );
});

test('a change to llm-price is not reported as a change to llm-tokens', () => {
  const inMoney = `${SMALL.replace('100/1m', '$5/1m')}    cost: llm-price\n`;
  const inTokens = config(`${SMALL}    cost: llm-tokens\n`);
  const llmChanges = (from: Config): string[] =>
    changesOf(inMoney, from).filter((text) => text.includes('llm-'));

  assert.deepEqual(llmChanges(before), ['limit per-client: cost.llm-price none → on']);
  assert.deepEqual(llmChanges(inTokens), [
    'limit per-client: cost.llm-tokens on → none',
    'limit per-client: cost.llm-price none → on',
  ]);
});

test('the settings for waiting are reported', () => {
  const routed = SMALL.replace('  - upstream: api', '  - upstream: api\n    priority: high');
  assert.deepEqual(changesOf(`${routed}    wait: 5s\n    follow: true\n    fair: [host, path]\n`), [
    'route route-1: priority default → high',
    'limit per-client: wait 0ms → 5s',
    'limit per-client: follow false → true',
    'limit per-client: fair none → [host, path]',
  ]);
});
