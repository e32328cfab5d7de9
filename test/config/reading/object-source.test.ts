/** Settings in an object get the defaults and errors of the same settings in a file. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { LoadResult } from '../../../src/config/load-config.ts';
import { loadConfig, validateConfig } from '../../../src/config/load-config.ts';

const ROUTES = [{ respond: {}, limits: ['api'] }];

function withLimit(limit: object): object {
  return { routes: ROUTES, limits: { api: limit } };
}

/** Returns the errors without their positions, which objects do not have. */
function errorsOf(result: LoadResult) {
  assert('errors' in result);
  return result.errors.map(({ code, path, message, hint }) => ({ code, path, message, hint }));
}

describe('validateConfig', () => {
  it('applies the defaults of a file, also for undefined properties', () => {
    const settings = withLimit({ key: 'ip', rate: '10/1m', mode: undefined });
    const result = validateConfig(settings, 'options');

    assert('config' in result);
    assert.deepEqual(result, loadConfig(JSON.stringify(settings), 'options', {}));
  });

  it('reports the errors of a file, in the order of the properties', () => {
    const limits = [
      { rate: 'fast', kye: 'ip', burst: Number.NaN, overrides: [undefined, 5], mode: [] },
      { lease: 'auto', key: ['global', 'ip'], rate: ['10/1m', '20/1m'], burst: 3 },
    ];
    for (const settings of limits.map(withLimit)) {
      const expected = errorsOf(loadConfig(JSON.stringify(settings), 'options', {}));
      assert.deepEqual(errorsOf(validateConfig(settings, 'options')), expected);
    }
  });

  it('inserts variables only if it is given an environment', () => {
    const settings = { routes: [{ respond: { body: `\${TEXT}`, contentType: 'text/plain' } }] };
    const bodyOf = (result: LoadResult) =>
      'config' in result ? result.config.routes[0]?.respond?.body : result.errors;

    assert.equal(bodyOf(validateConfig(settings, '')), `\${TEXT}`);
    assert.equal(bodyOf(validateConfig(settings, '', { env: { TEXT: 'hello' } })), 'hello');
  });

  it('reports an object that contains itself', () => {
    const settings: Record<string, unknown> = {};
    settings['routes'] = [settings, settings];

    const codes = errorsOf(validateConfig(settings, '')).map(({ code }) => code);
    assert.deepEqual(codes, ['too-deep']);
  });
});
