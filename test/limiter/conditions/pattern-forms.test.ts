/**
 * A path or a host in the notation of another product is an error. The escape that the error names
 * must match the literal path in a real request, in each setting that takes a pattern.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { withHint } from '../../../src/config/config-errors.ts';
import { validateConfig } from '../../../src/config/load-config.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';

type Field = 'path' | 'host';

/** Each function returns a limit that treats the requests that match the patterns differently. */
const SETTINGS = {
  match: (field: Field, patterns: readonly string[]) => ({
    deny: true,
    match: { [field]: patterns },
  }),
  except: (field: Field, patterns: readonly string[]) => ({
    deny: true,
    except: { [field]: patterns },
  }),
  overrides: (field: Field, patterns: readonly string[]) => ({
    key: field,
    rate: '100/1m',
    overrides: patterns.map((key) => ({ key, deny: true })),
  }),
};

const PATH_MISTAKES = [
  ['/admin/.*', /%2E\*/],
  ['/admin.*', /%2E\*/],
  ['/.*', /%2E\*/],
  ['/.*.php', /%2E\*/],
  ['/api/(.*)', /%2E\*/],
  ['/files/.+', /%2B for a literal \+/],
  ['/users/:id', /%3A for a literal :/],
  ['/users/{id}', /\/users\/\*\/export/],
  ['/users/<id>', /(%3C|explain) for a literal/],
  ['/users/[0-9]*', /(%5B|explain) for a literal/],
  ['*\\.php', /(%5C|explain) for a literal/],
  ['/login$', /%24/],
  ['/admin/*;', /semicolon/],
  ['/(admin|internal)/*', /an entry of its own.*(%7C|explain) for a literal/],
  ['/admin/*, /internal/*', /several paths.*%2C/],
  ['/login,/signup', /several paths/],
  ['/login - /signup', /several paths/],
  ['*.css,*.js', /several paths/],
  ['//admin/*', /repeated slashes.*%2F/],
  ['/a/../admin', /dot segments/],
  ['admin/*', /never has this form/],
] as const;
const HOST_MISTAKES = [
  '.example.com',
  '.*.example.com',
  'example.com.',
  'a.example.com, b.example.com',
  'example.com:8080',
  'https://example.com',
];

/** Patterns that are valid, each with a path that it matches. */
const LITERAL_PATHS = [
  ['/%2E*', '/.env'],
  ['/users/%3Aid', '/users/:id'],
  ['/files/.%2B', '/files/.+'],
  ['/price%24', '/price$'],
  ['/a%2C/b', '/a,/b'],
  ['/a,b', '/a,b'],
  ['/v1/models/x:generate', '/v1/models/x:generate'],
  ['/odata/$metadata', '/odata/$metadata'],
  ['/products(1)', '/products(1)'],
  ['/app.*.js', '/app.1f.js'],
  ['/static/*.*', '/static/a.png'],
  ['/api/*/admin', '/api/v1/admin'],
  ['*/.git/*', '/x/.git/config'],
  ['*.css', '/x.css'],
] as const;

/** Paths encode these characters, so the escape differs between conditions and keys. */
const ENCODED_CHARACTERS = [...'<>[]|{}^'];

function configWith(limit: object): object {
  return { routes: [{ respond: {}, limits: ['a'] }], limits: { a: limit } };
}

function errorsOf(config: object): string {
  const result = validateConfig(config, 'f');
  if (!('errors' in result)) return '';
  return result.errors.map(({ message, hint }) => withHint(message, hint)).join('\n');
}

for (const [setting, limitWith] of Object.entries(SETTINGS)) {
  describe(`a pattern in ${setting}`, () => {
    it('is refused if it is a path in another notation', () => {
      for (const [pattern, expected] of PATH_MISTAKES) {
        assert.match(errorsOf(configWith(limitWith('path', [pattern]))), expected, pattern);
      }
    });

    it('is refused if no host has its form', () => {
      for (const pattern of HOST_MISTAKES) {
        assert.match(errorsOf(configWith(limitWith('host', [pattern]))), /host/, pattern);
      }
    });

    it('may be a glob that no other product would read differently', () => {
      for (const pattern of ['*/.*', '*.*', '/my file', '/.well-known/*']) {
        assert.equal(errorsOf(configWith(limitWith('path', [pattern]))), '', pattern);
      }
      const hosts = ['*.example.com', 'www.example.*', '[::1]'];
      assert.equal(errorsOf(configWith(limitWith('host', hosts))), '');
    });

    it('matches a literal path, with the escape that the error names', async () => {
      const escaped = ENCODED_CHARACTERS.map((character) => {
        const path = `/x${encodeURIComponent(character)}`;
        const key = path.toLowerCase().replace('%', '%25');
        return [setting === 'overrides' ? key : path, path] as const;
      });
      const literals = [...LITERAL_PATHS, ...escaped];
      const patterns = literals.map(([pattern]) => pattern);
      await using app = await startInProcess(configWith(limitWith('path', patterns)));
      const isMatched = async (path: string): Promise<boolean> => {
        const { status } = await request({ port: app.port, path });
        return status === (setting === 'except' ? 200 : 403);
      };

      const missed: string[] = [];
      for (const [pattern, path] of literals) {
        if (!(await isMatched(path))) missed.push(pattern);
      }
      assert.deepEqual(missed, []);
      assert.equal(await isMatched('/other'), false);
    });
  });
}

describe('an override whose * stands for several parts of the key', () => {
  const errorsFor = (key: string): string => {
    const overrides = [{ key, deny: true }];
    return errorsOf(configWith({ key: ['path', 'method', 'ip'], rate: '100/1m', overrides }));
  };

  it('is refused if it has a path in another notation', () => {
    assert.match(errorsFor('/admin/.*'), /not a regular expression/);
    assert.match(errorsFor('/users/:id,*'), /no special meaning/);
  });

  it('may have any other path, and may start with another part', () => {
    for (const key of ['/admin/*', '/users/%3Aid,*', '*,2001:db8::1']) {
      assert.equal(errorsFor(key), '', key);
    }
  });
});

describe('an override for a path with upper case or a trailing slash', () => {
  const patterns = ['/Admin/*', '/admin/'];

  it('is refused if keys have neither', () => {
    for (const pattern of patterns) {
      const errors = errorsOf(configWith(SETTINGS.overrides('path', [pattern])));
      assert.match(errors, /lower case.*paths: exact/, pattern);
    }
  });

  it('applies if the upstream has exact paths', async () => {
    await using app = await startInProcess({
      upstreams: { app: { servers: ['http://127.0.0.1:1'], paths: 'exact' } },
      routes: [{ upstream: 'app', limits: ['a'] }],
      limits: { a: SETTINGS.overrides('path', patterns) },
    });
    for (const path of ['/Admin/users', '/admin/']) {
      assert.equal((await request({ port: app.port, path })).status, 403, path);
    }
  });
});

for (const setting of ['match', 'except']) {
  it(`a header in ${setting} matches an operator with the escape of the error`, async () => {
    const patterns = ['dev%7Ctest', '%21prod', '%7E%5Edev'];
    const limit = { deny: true, [setting]: { 'header:x-env': patterns } };
    await using app = await startInProcess(configWith(limit));
    for (const value of patterns.map(decodeURIComponent)) {
      const { status } = await request({ port: app.port, headers: { 'x-env': value } });
      assert.equal(status, setting === 'except' ? 200 : 403, value);
    }
  });
}

it('a path in match has a literal semicolon at its end as %3B', async () => {
  await using app = await startInProcess(configWith(SETTINGS.match('path', ['/end%3B'])));
  assert.equal((await request({ port: app.port, path: '/end;' })).status, 403);
});

describe('the path of a route', () => {
  const routeFor = (path: string) => ({ routes: [{ match: { path }, respond: {} }] });

  it('is refused if it has several paths', () => {
    for (const path of ['/login,/signup', '/login, /signup', '/a/*, /b/*']) {
      assert.match(errorsOf(routeFor(path)), /several paths.*\[\/login, \/signup\].*%2C/, path);
    }
  });

  it('matches a literal comma before a slash as %2C', async () => {
    await using app = await startInProcess(routeFor('/a%2C/b'));
    assert.equal((await request({ port: app.port, path: '/a,/b' })).status, 200);
  });
});
