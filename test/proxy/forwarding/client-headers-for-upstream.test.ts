/** `X-Forwarded-For` and similar headers are believed only if a trusted proxy has sent them. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';

describe('edge cases of HTTP', () => {
  test('information about the client is accepted from trusted proxies only', async (t) => {
    await using upstream = await startUpstream(echo);
    const names = [
      ...[
        'X-Forwarded-Port',
        'X-Forwarded-Server',
        'X-Forwarded-Prefix',
        'X-Forwarded-Scheme',
        'X-Forwarded-Ssl',
        'X-Proxied-Https',
      ],
      ...[
        'X-Forwarded-Client-Cert',
        'X-Forwarded-User',
        'X-Forwarded',
        'Forwarded-For',
        'X-Real-IP',
        'X-Client-IP',
      ],
      ...[
        'Client-IP',
        'True-Client-IP',
        'CF-Connecting-IP',
        'Fastly-Client-IP',
        'X-Cluster-Client-IP',
      ],
      ...['X-Original-URL', 'X-Rewrite-URL', 'X-Original-Host', 'Client-Cert', 'Front-End-Https'],
    ];
    const others = [
      'X-HTTP-Method-Override',
      'X-Original-Filename',
      'X-Request-Id',
      'X-Forward',
      'X-Real-Estate',
    ];
    const underscored = names
      .map((name) => name.replaceAll('-', '_'))
      .filter((name) => name.includes('_'));
    const lines = [...names, ...underscored, ...others].flatMap((name) => [
      `${name}: 1`,
      `${name.toLowerCase()}: 2`,
    ]);
    const request = `GET / HTTP/1.1\r\nHost: h\r\n${lines.join('\r\n')}\r\n\r\n`;
    for (const [trustedProxies, expected] of [
      [[], others],
      [['127.0.0.1'], [...names, ...others]],
    ] as const) {
      const { port } = await startProxyOnly(t, {
        servers: [upstream.url],
        trustedProxies,
        server: { maxHeaderCount: 200 },
      });
      const { rawHeaders } = JSON.parse((await rawRequest(t, port, request)).body) as Echoed;
      const got = rawHeaders.filter(
        (_, i) => i % 2 === 0 && ['1', '2'].includes(rawHeaders[i + 1] ?? ''),
      );
      assert.deepEqual(
        got,
        expected.flatMap((name) => [name, name.toLowerCase()]),
      );
    }
  });

  test('X-Forwarded-Port is the port in Host, unless the peer is a trusted proxy', async (t) => {
    await using upstream = await startUpstream(echo);
    const servers = [upstream.url];
    const portsAt = async ({ port }: { port: number }, host: string, more = '') => {
      const { body } = await rawRequest(t, port, `GET / HTTP/1.1\r\nHost: ${host}\r\n${more}\r\n`);
      return values((JSON.parse(body) as Echoed).rawHeaders, 'x-forwarded-port');
    };
    const claim = 'X-Forwarded-Port: 1\r\n';

    const untrusting = await startProxyOnly(t, { servers });
    for (const host of ['h:8080', '192.0.2.1:8080', '[2001:db8::1]:8080']) {
      assert.deepEqual(await portsAt(untrusting, host, claim), ['8080'], host);
    }
    for (const host of ['h', 'h:', '[2001:db8::1]', '[::1]:']) {
      assert.deepEqual(await portsAt(untrusting, host, claim), [], host);
    }

    const trusting = await startProxyOnly(t, { servers, trustedProxies: ['127.0.0.1'] });
    assert.deepEqual(await portsAt(trusting, 'h:8080'), []);
    assert.deepEqual(await portsAt(trusting, 'h:8080', claim), ['1']);
  });

  test('X-Forwarded-* of a client are replaced, those of a trusted proxy extended', async (t) => {
    await using upstream = await startUpstream(echo);
    const request =
      'GET / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: 1.1.1.1\r\n' +
      'X-Forwarded-For: 2.2.2.2\r\nX-Forwarded-Proto: https\r\n' +
      'X-Forwarded-Host: outer\r\nForwarded: for=1.1.1.1\r\nX_Forwarded_For: 3.3.3.3\r\n\r\n';
    const untrusting = await startProxyOnly(t, { servers: [upstream.url] });
    const replaced = (JSON.parse((await rawRequest(t, untrusting.port, request)).body) as Echoed)
      .rawHeaders;
    assert.deepEqual(values(replaced, 'x-forwarded-for'), ['127.0.0.1']);
    assert.deepEqual(values(replaced, 'x-forwarded-proto'), ['http']);
    assert.deepEqual(values(replaced, 'x-forwarded-host'), ['h']);
    assert.deepEqual(values(replaced, 'forwarded'), []);
    assert.deepEqual(values(replaced, 'x_forwarded_for'), []);
    const trusting = await startProxyOnly(t, {
      servers: [upstream.url],
      trustedProxies: ['127.0.0.0/8'],
    });
    const extended = (JSON.parse((await rawRequest(t, trusting.port, request)).body) as Echoed)
      .rawHeaders;
    assert.deepEqual(values(extended, 'x-forwarded-for'), ['1.1.1.1, 2.2.2.2, 127.0.0.1']);
    assert.deepEqual(values(extended, 'x-forwarded-proto'), ['https']);
    assert.deepEqual(values(extended, 'x-forwarded-host'), ['outer']);
    assert.deepEqual(values(extended, 'forwarded'), ['for=1.1.1.1, for=127.0.0.1']);
    assert.equal((await trusting.event(0)).clientIp, '2.2.2.2');
  });
});
