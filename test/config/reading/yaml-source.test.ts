/** Tests how YAML is parsed, including references to environment variables. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the notation of files
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { parse } from 'yaml';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { EnvMask } from '../../../src/config/reading/env-references.ts';
import { SMALL } from '../../support/inputs/config-fixtures.ts';

const load = (head: string, env: Record<string, string>) => {
  const result = loadConfig(head + SMALL, 'f', env);
  return 'config' in result ? result.config : result.errors.map(formatConfigError);
};

test('a reference works unquoted, quoted, inside { } and [ ], and as part of a text', () => {
  for (const head of [
    'listen: ${HOST}:${PORT}\n',
    'listen: "${HOST}:${PORT}"\n',
    "listen: '${HOST}:${PORT}'\n",
    '{ listen: ${HOST}:${PORT} }\n',
  ]) {
    const text = head.startsWith('{')
      ? head.replace(' }', `, ${JSON.stringify(FLOW).slice(1)}`)
      : head + SMALL;
    const result = loadConfig(text, 'f', { HOST: '127.0.0.1', PORT: '81' });
    assert.ok(
      'config' in result,
      'errors' in result ? result.errors.map(formatConfigError).join('\n') : '',
    );
    assert.deepEqual(result.config.listen, { host: '127.0.0.1', port: 81 });
  }
});

const FLOW = {
  upstreams: { api: { servers: ['http://127.0.0.1:3000'] } },
  routes: [{ upstream: 'api' }],
};

test('numbers and booleans may come from the environment', () => {
  const config = load(
    'memory: { maxKeys: ${N} }\nlog: { access: ${SHARE} }\n' +
      'server: { maxHeaderBytes: ${SIZE}, requestTimeout: ${T} }\n',
    {
      N: '77',
      SHARE: '0.5',
      SIZE: '2048',
      T: '3s',
    },
  );
  assert.ok(!Array.isArray(config) && 'memory' in config);
  assert.deepEqual([config.memory.maxKeys, config.log.access], [77, 0.5]);
  assert.deepEqual([config.server.maxHeaderBytes, config.server.requestTimeoutMs], [2048, 3000]);
});

test('a value cannot add structure, references or quotes', () => {
  for (const value of ['a, listen: 1', '"', "'", 'a${B}', '#', '\n', '{', '*x', 'null', '1']) {
    const config = load('forwardAuth: { token: ${T} }\n', { T: value });
    if (/^[\x21-\x7e]+$/.test(value))
      assert.ok(
        !Array.isArray(config) && 'admin' in config && config.forwardAuth?.tokens?.[0] === value,
      );
    else assert.match(String(config), /^f:1:23: "\$\{T\}" has an invalid value[^,]*$/);
  }
});

test('$${ is a literal ${', () => {
  const mask = new EnvMask('a: "$${NAME} and $${ and $$x ${NAME}"');
  const value = mask.masked.slice(4, -1);
  assert.deepEqual(mask.substitute(value, { NAME: 'v' }), {
    kind: 'text',
    text: '${NAME} and ${ and $$x v',
    referred: true,
  });
  assert.deepEqual(load('headers: "$${H}"\n', {}), [
    'f:1:10: "$${H}" is not a valid value here (use one of draft, legacy, legacy-unix, both, none)',
  ]);
});

test('an unset variable and an invalid name are errors; an empty variable is a value', () => {
  assert.deepEqual(load('headers: ${H}\n', {}), [
    'f:1:10: the environment variable H is not set ' +
      '(set it, add a default with ${H:-value}, or write $${ for a literal ${)',
  ]);
  assert.deepEqual(load('headers: ${1H}\n', {}), [
    'f:1:10: ${1H} is not a valid reference to an environment variable ' +
      '(use ${NAME}, ${NAME:-default} without braces or quotes in the default, ' +
      'or $${ for a literal ${)',
  ]);
  assert.deepEqual(load('headers: "${"\n', {}), [
    'f:1:10: ${ is not a valid reference to an environment variable ' +
      '(use ${NAME}, ${NAME:-default} without braces or quotes in the default, ' +
      'or $${ for a literal ${)',
  ]);
  assert.deepEqual(load('admin: { token: ${EMPTY} }\n', { EMPTY: '' }), [
    'f:1:17: "${EMPTY}" has an invalid value: the token is empty (use visible ASCII characters)',
  ]);
  assert.deepEqual(load('headers: ${toString}\n', {}).toString().includes('not set'), true);
});

test('a default applies if the variable is unset or empty', () => {
  const listenOf = (written: string, env: Record<string, string>) => {
    const config = load(`listen: ${written}\n`, env);
    return Array.isArray(config) ? config : config.listen;
  };
  const written = '${HOST:-127.0.0.1}:${PORT:-8080}';
  assert.deepEqual(listenOf(written, {}), { host: '127.0.0.1', port: 8080 });
  assert.deepEqual(listenOf(written, { PORT: '' }), { host: '127.0.0.1', port: 8080 });
  assert.deepEqual(listenOf(written, { PORT: '81' }), { host: '127.0.0.1', port: 81 });
});

test('a default may be a number, an IPv6 address or a sentence, also inside { }', () => {
  const config = load('memory: { maxKeys: ${N:-77} }\nadmin: { listen: ${A:-[::1]:91} }\n', {});
  assert.ok(!Array.isArray(config), String(config));
  assert.deepEqual([config.memory.maxKeys, config.admin.listen], [77, { host: '::1', port: 91 }]);

  for (const text of ['', 'a, b: c #d [e]', '$5', 'x:-y', 'http://a:1/?b=c']) {
    const mask = new EnvMask(`{ used: \${A:-${text}}, escaped: $\${A:-${text}} }`);
    const { used, escaped } = parse(mask.masked) as { used: string; escaped: string };
    assert.deepEqual(mask.substitute(used, {}), { kind: 'text', text, referred: true });
    const literal = { kind: 'text', text: `\${A:-${text}}`, referred: false };
    assert.deepEqual(mask.substitute(escaped, {}), literal);
  }
});

test('a default with a reference or quotes is an error', () => {
  for (const written of ['${A:-${B}}', '${A:-"both"}', '${A:-both']) {
    assert.match(String(load(`headers: ${written}\n`, { B: 'both' })), /is not a valid reference/);
  }
});

test('an error does not show a default, which may be secret', () => {
  for (const [written, expected] of [
    ['${R:-redis://:hunter2@host:99999}', /R:-…\}/],
    ['${1R:-hunter2}', /this value has an invalid reference/],
    ['${R:-hunter2${B}}', /this value has an invalid reference/],
  ] as const) {
    const errors = load(`redis:\n  url: ${written}\n`, {});
    assert.ok(Array.isArray(errors));
    assert.match(String(errors), expected);
    assert.doesNotMatch(String(errors), /hunter2/);
  }
});

test('names of sections and comments are not changed', () => {
  assert.ok(!Array.isArray(load('# ${UNSET}\n', {})));
  assert.deepEqual(load('${K}: 1\n', { K: 'headers' }), [
    'f:1:1: unknown key "${K}" (valid keys here: listen, workers, tls, admin, forwardAuth, ' +
      'rateLimitService, trustedProxies, clientIpHeader, requestIdHeader, geoip, ipv6Prefix, ' +
      'headers, server, startupTimeout, shutdownDelay, shutdownTimeout, log, memory, data, ' +
      'redis, peers, etcd, tracing, jwt, customers, block, exempt, upstreams, routes, limits)',
  ]);
});

test('an error in a value from the environment shows its reference, not the value', () => {
  const head =
    'listen: ${SECRET}\nheaders: ${SECRET}\nmemory: { maxKeys: ${SECRET} }\n' +
    'trustedProxies: [${SECRET}]\nredis: { url: ${SECRET} }\n';
  const text = head + SMALL.replace('100/1m', '${SECRET}').replace('key: ip', 'key: ${SECRET}');
  for (const [file, count] of [
    [text, 7],
    [SMALL.replace('upstream: api', 'upstream: ${SECRET}'), 1],
  ] as const) {
    const result = loadConfig(file, 'f', { SECRET: 'hunter2' });
    const errors = 'errors' in result ? result.errors.map(formatConfigError) : [];
    assert.equal(errors.length, count, errors.join('\n'));
    assert.ok(!errors.join('\n').includes('hunter2'));
  }
});

test('masking keeps every position and is reversible, for any text', () => {
  const piece = fc.constantFrom(
    '$',
    '{',
    '}',
    '$${',
    '${A}',
    '${A:-',
    ' ',
    '[',
    '${',
    'x',
    '\n',
    '"',
    ',',
    '\uE000',
    '\uE003',
    '€',
  );
  fc.assert(
    fc.property(fc.array(piece, { maxLength: 30 }), (pieces) => {
      const text = pieces.join('');
      const mask = new EnvMask(text);
      assert.equal(mask.masked.length, text.length);
      assert.equal(mask.unmask(mask.masked), text);
      if (!text.includes('${')) assert.equal(mask.masked, text);
    }),
  );
});
