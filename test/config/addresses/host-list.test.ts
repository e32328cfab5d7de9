import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { parseHostList } from '../../../src/config/addresses/host-list.ts';
import { anyCharacter } from '../../support/inputs/any-character.ts';

it('accepts one host per line, without comments, blank lines, CRs and duplicates', () => {
  const text = [
    '\uFEFF# all of them',
    '10.1.2.3:7946',
    '  10.1.2.4:7946   # the second',
    '',
    'Gw-5.Example:1',
    '[2001:DB8:0::1]:7946\r',
    '[::ffff:10.1.2.6]:7946',
    '10.1.2.3:7946',
    '10.1.2.7:65535',
  ].join('\n');
  assert.deepEqual(parseHostList(text), {
    addresses: [
      '10.1.2.3:7946',
      '10.1.2.4:7946',
      'gw-5.example:1',
      '[2001:db8::1]:7946',
      '10.1.2.6:7946',
      '10.1.2.7:65535',
    ],
    errors: [],
  });
});

it('reports an invalid line with its number and a hint, and uses the other lines', () => {
  const bad = {
    '10.1.2.3': '"10.1.2.3" is not a valid address',
    '2001:db8::1': '"2001:db8::1" is not a valid address',
    '[2001:db8::1]': '"[2001:db8::1]" is not a valid address',
    '[10.1.2.3]:7946': '"10.1.2.3" is not an IPv6 address',
    '[x:y]:7946': '"x:y" is not an IPv6 address',
    '10.1.2.3:0': 'port 0 is not a valid port',
    '10.1.2.3:70000': 'port 70000 is out of range; the maximum is 65535',
    '10.1.2.300:7946': '"10.1.2.300" is not an IP address or host name',
    'a b:7946': '"a b" is not an IP address or host name',
    '10.1.2.3:7946,10.1.2.4:7946': '"10.1.2.3:7946,10.1.2.4:7946" is not a valid address',
    'http://10.1.2.3:7946/x': '"http://10.1.2.3:7946/x" is not a valid address',
    'ho\u001b[31mst:7946': '"ho?[31mst:7946" is not a valid address',
  };
  const { addresses, errors } = parseHostList(['good:1', ...Object.keys(bad), 'fine:2'].join('\n'));
  assert.deepEqual(addresses, ['good:1', 'fine:2']);
  const hint = 'use one host:port per line, for example 10.1.2.3:7946 or [2001:db8::1]:7946';
  assert.deepEqual(
    errors,
    Object.values(bad).map((message, i) => ({ line: i + 2, message, hint })),
  );
});

it('never throws, and returns only addresses of the form host:port', () => {
  fc.assert(
    fc.property(fc.oneof(fc.string({ unit: anyCharacter }), fc.string()), (text) => {
      for (const address of parseHostList(text).addresses)
        assert.match(address, /^(\[[0-9a-f:.]+\]|[a-z0-9_.-]+):\d+$/);
    }),
  );
});

it('accepts at most 16,384 hosts', () => {
  const { addresses, errors } = parseHostList(
    Array.from({ length: 20_000 }, (_, i) => `h${i}:1`).join('\n'),
  );
  assert.equal(addresses.length, 16_384);
  assert.deepEqual(errors, [
    {
      line: 16_385,
      message: 'more than 16384 hosts',
      hint: 'this line and all following lines are ignored',
    },
  ]);
});

it('stops reading a file that is something else, such as a log', () => {
  assert.equal(parseHostList('no host\n'.repeat(20_000)).errors.length, 16_385);
});

it('names the encoding of a list in UTF-16 once, instead of each of its lines', () => {
  for (const list of ['\uFEFF10.1.2.3:7946\r\n10.1.2.4:7946\r\n', '# peers\nhost:7946\n']) {
    const littleEndian = Buffer.from(list, 'utf16le');
    for (const bytes of [littleEndian, Buffer.from(littleEndian).swap16()]) {
      const message = 'the file is in another encoding, or is compressed';
      assert.deepEqual(parseHostList(bytes.toString()).errors, [
        { line: 1, message, hint: 'save it as UTF-8' },
      ]);
    }
  }
});

it('keeps the hosts around a line of zero bytes, which a crash can leave in a file', () => {
  const { addresses, errors } = parseHostList('a:1\n\0\0\0\nb:2\n');
  assert.deepEqual(addresses, ['a:1', 'b:2']);
  assert.deepEqual(
    errors.map(({ line }) => line),
    [2],
  );
});
