/** Values that `Intl` or `URL` would accept with a meaning that their author did not intend. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { withHint } from '../../src/config/config-errors.ts';
import type { ValueType } from '../../src/config/values/value-types.ts';
import { readValue } from '../../src/config/values/value-types.ts';

/** Returns the error with its hint, or an empty string if the value is valid. */
function errorOf(type: ValueType, value: string): string {
  const reading = readValue(type, { value, shown: `"${value}"`, fromEnv: false }, {});
  return 'error' in reading ? withHint(reading.error.message, reading.error.hint) : '';
}

describe('a time zone', () => {
  it('must not be an abbreviation, and the error has an example of a name', () => {
    for (const abbreviation of ['BST', 'bst', 'IST', 'EST', 'PDT', 'CEST', 'ART', 'NZ']) {
      const error = errorOf('timeZone', abbreviation);
      assert.match(error, /is an abbreviation/, abbreviation);
      assert.match(error, /use a name such as Europe\/Berlin/, abbreviation);
    }
  });

  it('must not be an offset that no place has', () => {
    for (const offset of ['+01:07', '-0001', '+23:00']) {
      assert.match(errorOf('timeZone', offset), /is not a time zone/, offset);
    }
  });

  it('can be any name of a place, UTC, GMT or a real offset', () => {
    const others = 'UTC utc GMT Etc/GMT+5 Asia/Kolkata Japan Cuba Iran US/Eastern +05:45 -08:00';
    for (const zone of [...others.split(' '), 'Europe/Berlin', 'EST5EDT']) {
      assert.equal(errorOf('timeZone', zone), '');
    }
  });
});

describe('the IPv4 address in a URL', () => {
  const schemes = [
    ['server', 'http'],
    ['etcdUrl', 'http'],
    ['collector', 'http'],
    ['url', 'https'],
    ['location', 'https'],
    ['redisUrl', 'redis'],
  ] as const;

  it('must have four decimal parts, because 010.0.0.1 would mean 8.0.0.1', () => {
    for (const [type, scheme] of schemes) {
      for (const host of ['010.0.0.1', '192.168.1:8080', '3000']) {
        assert.notEqual(errorOf(type, `${scheme}://${host}`), '', `${type} ${host}`);
      }
    }
  });

  it('is named as the cause, because the URL looks correct', () => {
    for (const type of ['server', 'etcdUrl', 'collector'] as const) {
      assert.match(errorOf(type, 'http://192.168.001.010:3000'), /four decimal parts/, type);
    }
    assert.match(errorOf('redisUrl', 'redis://127.1'), /four decimal parts/);
  });

  it('is not confused with other hosts', () => {
    for (const [type, scheme] of schemes) {
      for (const host of ['10.0.0.1', '10.0.0.1:80', '[::FFFF:10.0.0.1]', '010.Example', '3com']) {
        assert.equal(errorOf(type, `${scheme}://${host}`), '', `${type} ${host}`);
      }
    }
  });
});
