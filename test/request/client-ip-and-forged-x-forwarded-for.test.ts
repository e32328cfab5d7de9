/** Tests which address counts as the client behind trusted proxies. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import { CidrSet } from '../../src/base/network/ip-address.ts';
import { RequestHead } from '../../src/http/http-message.ts';
import { TrustedProxies } from '../../src/request/trusted-proxies.ts';

/**
 * The client of a request that the trusted proxy 10.0.0.1 has sent, with these values of a header.
 */
function clientOf(header: string, ...values: readonly string[]): string {
  const proxies = new TrustedProxies(new CidrSet(['10.0.0.0/8', '2001:db8::/32']), header);
  return proxies.clientOf(
    '10.0.0.1',
    new RequestHead(values.flatMap((value) => [header.toUpperCase(), value])),
  );
}

describe('X-Forwarded-For', () => {
  const client = (...values: readonly string[]): string => clientOf('x-forwarded-for', ...values);

  test('names the right-most address that is not a trusted proxy', () => {
    assert.equal(client('6.6.6.6, 1.2.3.4, 10.0.0.9'), '1.2.3.4');
    assert.equal(client('6.6.6.6', '1.2.3.4', '10.0.0.9'), '1.2.3.4');
    assert.equal(client('10.0.0.3,10.0.0.2'), '10.0.0.3');
  });

  test('is read up to an invalid entry', () => {
    assert.equal(client('1.2.3.4, unknown, 10.0.0.9'), '10.0.0.9');
    for (const value of ['', '1.2.3.4,']) assert.equal(client(value), '10.0.0.1');
    assert.equal(client(), '10.0.0.1');
  });

  test('can have ports, brackets and IPv4-mapped addresses', () => {
    assert.equal(client('1.2.3.4:5678'), '1.2.3.4');
    assert.equal(client('[2001:DB9::1]:5678'), '2001:db9::1');
    assert.equal(client('::ffff:1.2.3.4'), '1.2.3.4');
  });

  test('is ignored in what the client sends', () => {
    const entry = fc.oneof(fc.ipV4(), fc.ipV6(), fc.string({ maxLength: 8 }));
    const sent = fc.array(entry);
    fc.assert(
      fc.property(sent, (made) =>
        assert.equal(client([...made, '1.2.3.4', '10.0.0.9'].join(', ')), '1.2.3.4'),
      ),
    );
  });
});

test('the header of a CDN names the client', () => {
  assert.equal(clientOf('cf-connecting-ip', '1.2.3.4'), '1.2.3.4');
  assert.equal(clientOf('cf-connecting-ip', '2001:DB9::1'), '2001:db9::1');
  // A proxy that adds the header to one of the client.
  assert.equal(clientOf('x-real-ip', '6.6.6.6', '1.2.3.4'), '1.2.3.4');
  for (const values of [[], [''], ['unknown']])
    assert.equal(clientOf('x-real-ip', ...values), '10.0.0.1');
});

test('behind Google Cloud, the address of the load balancer must be trusted, too', () => {
  const head = new RequestHead(['X-Forwarded-For', '6.6.6.6,1.2.3.4,203.0.113.10']);
  const clientWith = (...trusted: readonly string[]): string =>
    new TrustedProxies(new CidrSet(trusted), 'x-forwarded-for').clientOf('35.191.0.1', head);

  assert.equal(clientWith('35.191.0.0/16', '203.0.113.10'), '1.2.3.4');
  assert.equal(clientWith('35.191.0.0/16'), '203.0.113.10');
});

describe('CloudFront-Viewer-Address', () => {
  const client = (...values: readonly string[]): string =>
    clientOf('cloudfront-viewer-address', ...values);

  test('ends with a port, also after an IPv6 address without brackets', () => {
    assert.equal(client('1.2.3.4:46532'), '1.2.3.4');
    assert.equal(client('2001:db9:1:2:3:4:5:6:46532'), '2001:db9:1:2:3:4:5:6');
    assert.equal(client('2001:db9::1:46532'), '2001:db9::1');
    assert.equal(client('2001:db9:::46532'), '2001:db9::');
    assert.equal(client('[2001:db9::1]:46532'), '2001:db9::1');
  });

  test('has no port that becomes a part of the address', () => {
    assert.equal(client('2001:db9::3:4:5:6:443'), '2001:db9::3:4:5:6');
  });

  test('is read from the right if it is repeated', () => {
    assert.equal(client('6.6.6.6:1', '2001:db9::1:443'), '2001:db9::1');
    assert.equal(client('2001:db9::1:443', '10.0.0.9:443'), '2001:db9::1');
    for (const values of [[], [''], [':443']]) assert.equal(client(...values), '10.0.0.1');
  });

  test('is the only header in which an IPv6 address can end with a port', () => {
    for (const header of ['x-forwarded-for', 'cf-connecting-ip']) {
      assert.equal(clientOf(header, '2001:db9::1:443'), '2001:db9::1:443');
      assert.equal(clientOf(header, '2001:db9::1:46532'), '10.0.0.1');
    }
  });
});

describe('Forwarded', () => {
  const client = (...values: readonly string[]): string => clientOf('forwarded', ...values);

  test('names the client in the parameter for', () => {
    assert.equal(client('for=1.2.3.4'), '1.2.3.4');
    assert.equal(
      client('proto=https;host="a;b";For="[2001:db9::1]:4711" ; by=10.0.0.9, for=10.0.0.9'),
      '2001:db9::1',
    );
    assert.equal(client('for=6.6.6.6', 'for=1.2.3.4;proto=http'), '1.2.3.4');
    for (const value of ['', 'for=unknown', 'for="_hidden"', 'proto=http'])
      assert.equal(client(value), '10.0.0.1');
  });

  test('is ignored in what the client sends, also as the host', () => {
    const text = fc.string({
      unit: fc.constantFrom('"', '\\', ',', ';', ' ', 'for=6.6.6.6', 'x'),
      maxLength: 12,
    });
    fc.assert(
      fc.property(text, text, (sent, host) => {
        const quoted = `"${host.replace(/["\\]/g, '\\$&')}"`;
        assert.equal(client(`${sent}, for=1.2.3.4;host=${quoted}`), '1.2.3.4');
        assert.equal(client(sent, `host=${quoted};for=1.2.3.4`), '1.2.3.4');
      }),
      { numRuns: 2_000 },
    );
  });
});
