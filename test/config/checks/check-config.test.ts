/** Tests the checks that involve several settings. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../../src/config/load-config.ts';
import { SMALL } from '../../support/inputs/config-fixtures.ts';

function codesOf(text: string): string[] {
  const result = loadConfig(text, 'f', {});
  return 'errors' in result
    ? result.errors.map((error) => `${error.line}:${error.column} ${error.code}`)
    : [];
}

const limit = (settings: string): string =>
  `${SMALL.slice(0, SMALL.indexOf('  per-client:'))}  per-client: { ${settings} }\n`;
const routes = (...matches: string[]): string =>
  'upstreams: { u: { servers: [http://127.0.0.1:1] } }\nroutes:\n' +
  matches.map((match) => `  - { match: { ${match} }, upstream: u }\n`).join('');

test('unusual limits that work cause no warnings', () => {
  for (const settings of [
    'key: "header:x-tenant|global", rate: 1/1s',
    'key: [ip, "header:x-tenant|global"], rate: 1/1s',
    'key: [ip, header:x-tenant], rate: 1/1s, whenMissing: deny',
    'key: [ip, route, path, method, host], rate: 1/1s',
    'key: ip, rate: [10/1s, 100/1m, 1000/1h]',
    'key: ip, rate: [10/1s, 100/1m], algorithm: token-bucket',
    'key: ip, rate: 10/1s, algorithm: token-bucket, burst: 1',
    'key: ip, rate: 10/1s, algorithm: token-bucket, burst: 500, cost: 500',
    'key: ip, rate: 10/1s, cost: 10',
    'key: ip, rate: 10/1s, cost: header:x-cost',
    'key: ip, max: 1, algorithm: concurrency, cost: 1',
    'key: ip, rate: 1000000/1d, algorithm: fixed-window',
    'key: ip, rate: 10/1ms',
    'key: ip, rate: 4294967295/1h',
    'key: header:k, rate: 1/1m, overrides: [{ key: a, rate: 5/1m }, { key: "a*", rate: ' +
      '4/1m }, { key: "*a", rate: 3/1m }, { key: b, unlimited: true }]',
    'key: header:k, rate: 1/1m, algorithm: token-bucket, overrides: [{ key: a, burst: ' +
      '7 }, { key: b, rate: 2/1m, burst: 7 }, { key: c, rate: [1/1s, 10/1m] }]',
  ]) {
    assert.deepEqual(codesOf(limit(settings)), [], settings);
  }
});

test('a limit is checked with the values of each override', () => {
  const manyRates = Array.from({ length: 101 }, (_, i) => `5/${i + 1}s`).join(', ');
  const cases: Record<string, string> = {
    'key: header:k, rate: 10/1s, cost: 5, overrides: [{ key: a, rate: 3/1s }]': 'cost-too-high',
    'key: header:k, rate: 10/1s, cost: 5, algorithm: token-bucket, overrides: [{ key: a, burst: 3 }]':
      'cost-too-high',
    'key: header:k, rate: 10/1s, overrides: [{ key: a, rate: [10/1s, 100000/1m] }]': 'idle-rate',
    'key: header:k, rate: 10/1s, overrides: [{ key: a, rate: [10/1s, 11/1000ms] }]': 'same-window',
    'key: header:k, rate: 10/1s, overrides: [{ key: a, rate: 4294967296/1h }]': 'beyond-exact',
    'key: header:k, rate: 10/1s, algorithm: token-bucket, overrides: [{ key: a, rate: 9007199254740991/1s }]':
      'beyond-exact',
    'key: header:k, rate: [1/1s, 20/1m], algorithm: token-bucket, overrides: [{ key: a, burst: 7 }]':
      'burst-with-rates',
    'key: header:k, rate: 1/1s, algorithm: token-bucket, burst: 3, overrides: [{ key: a, rate: [1/1s, 20/1m], burst: 7 }]':
      'burst-with-rates',
    [`key: header:k, rate: 1/1s, overrides: [{ key: a, rate: [${manyRates}] }]`]: 'too-many-rates',
    'key: header:k, rate: 1/1s, overrides: [{ key: a, max: 3 }]': 'other-algorithm',
    'key: header:k, rate: 1/1s, overrides: [{ key: "**", rate: 2/1s }]': 'never-denies',
  };
  for (const [settings, code] of Object.entries(cases)) {
    assert.deepEqual(
      codesOf(limit(settings)).map((at) => at.split(' ')[1]),
      [code],
      settings,
    );
  }
});

test('two listeners conflict if the system would reject the second one', () => {
  const listeners = (listen: string, admin: string): string[] =>
    codesOf(
      `listen: "${listen}"\nadmin: { listen: "${admin}", token: a-token-long-enough }\n${SMALL}`,
    ).map((at) => at.split(' ')[1] ?? '');
  for (const [a, b] of [
    ['127.0.0.1:1', '127.0.0.1:1'],
    ['0.0.0.0:1', '127.0.0.1:1'],
    ['127.0.0.1:1', '[::]:1'],
    ['localhost:1', '127.0.0.1:1'],
    ['[::1]:1', '[0:0::1]:1'],
  ] as const) {
    assert.deepEqual(listeners(a, b), ['same-port'], `${a} ${b}`);
  }
  for (const [a, b] of [
    ['127.0.0.1:0', '127.0.0.1:0'],
    ['127.0.0.1:1', '127.0.0.1:2'],
    ['10.0.0.1:1', '127.0.0.1:1'],
    ['[::1]:1', '127.0.0.1:1'],
  ] as const) {
    assert.deepEqual(listeners(a, b), [], `${a} ${b}`);
  }
});

test('only loopback works without an admin token', () => {
  const codes = (admin: string): string[] => codesOf(`admin: { listen: "${admin}" }\n${SMALL}`);
  for (const loopback of ['127.0.0.1:1', '127.9.9.9:1', '[::1]:1', '[0:0::1]:1', 'localhost:1'])
    assert.deepEqual(codes(loopback), []);
  for (const open of [
    '0.0.0.0:1',
    '[::]:1',
    '10.0.0.1:1',
    'example.com:1',
    '127.example.com:1',
    '[::ffff:10.0.0.1]:1',
  ]) {
    assert.deepEqual(codes(open), ['1:18 open-admin'], open);
  }
});

test('an upstream that is Sluice itself is a loop, in any spelling', () => {
  const codes = (listen: string, server: string): string[] =>
    codesOf(`listen: "${listen}"\n${SMALL.replace('http://127.0.0.1:3000', `"${server}"`)}`).map(
      (at) => at.split(' ')[1] ?? '',
    );
  for (const [listen, server] of [
    ['127.0.0.1:8080', 'http://localhost:8080'],
    ['0.0.0.0:8080', 'http://127.0.0.1:8080'],
    ['0.0.0.0:80', 'http://localhost'],
    ['[::]:443', 'https://[::1]'],
    ['api.internal:8080', 'http://API.internal:8080/'],
    ['unix:/run/a.sock', 'unix:/run/a.sock'],
  ] as const) {
    assert.deepEqual(codes(listen, server), ['upstream-loop'], `${listen} ${server}`);
  }
  for (const [listen, server] of [
    ['127.0.0.1:8080', 'http://127.0.0.1:8081'],
    ['127.0.0.1:8080', 'http://10.0.0.1:8080'],
    ['0.0.0.0:8080', 'http://api.internal:8080'],
    ['unix:/run/a.sock', 'unix:/run/b.sock'],
  ] as const) {
    assert.deepEqual(codes(listen, server), [], `${listen} ${server}`);
  }
});

test('a route is unreachable only if earlier ones cover all of it', () => {
  const reachable = [
    routes('path: /a', 'path: /a/*', 'path: /*'),
    routes('method: GET', 'method: POST', 'path: /a'),
    routes('host: a.com', 'host: "*.a.com"', 'host: b.com', 'path: /*'),
    routes('host: a.com, path: /x', 'host: a.com', 'path: /x'),
    routes('path: /a/*, method: GET', 'path: /a/*'),
  ];
  for (const text of reachable) assert.deepEqual(codesOf(text), [], text);
  const unreachable = [
    routes('path: /a/*', 'path: /a'),
    routes('path: /*', 'path: /a'),
    routes('host: "*.a.com"', 'host: "*.b.a.com", path: /x'),
    routes('host: A.com', 'host: a.COM'),
    routes('method: [GET, HEAD]', 'method: HEAD'),
    routes('path: /a', 'path: /a'),
  ];
  for (const text of unreachable) assert.deepEqual(codesOf(text), ['4:5 shadowed-route'], text);
});

test('a limit of an unreachable route is not also reported as unused', () => {
  const text = SMALL.replace(
    '    limits: [per-client]\n',
    '  - match: { path: /a }\n    upstream: api\n    limits: [per-client]\n',
  );
  assert.deepEqual(codesOf(text), ['6:5 shadowed-route']);
});

test('a route to an open admin listener is reported under each spelling of its address', () => {
  const warningsOf = (admin: object, server: string): readonly string[] => {
    const file = {
      admin,
      upstreams: { status: { servers: [server] } },
      routes: [{ upstream: 'status' }],
    };
    const result = loadConfig(JSON.stringify(file), '', {});
    assert.ok('config' in result);
    return result.warnings.map(({ code }) => code);
  };
  for (const host of [
    '127.0.0.1',
    'localhost',
    'admin.localhost',
    '0.0.0.0',
    '[::ffff:127.0.0.1]',
  ]) {
    assert.deepEqual(warningsOf({}, `http://${host}:9088`), ['route-to-admin'], host);
  }
  assert.deepEqual(warningsOf({ listen: '[::1]:9088' }, 'http://localhost:9088'), [
    'route-to-admin',
  ]);
  assert.deepEqual(warningsOf({}, 'http://10.0.0.1:9088'), []);
  assert.deepEqual(warningsOf({ token: 'a-token-long-enough' }, 'http://127.0.0.1:9088'), []);

  // An abbreviated address is an error, and not only a warning.
  const abbreviated = SMALL.replace(/http:[^\]\s]+/, 'http://127.1:9088');
  assert.match(String(codesOf(abbreviated)), /bad-server/);
});
