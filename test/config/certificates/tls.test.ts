/** Tests the checks of certificates, keys and other TLS settings. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import type { Config } from '../../../src/config/config.ts';
import type { LoadResult } from '../../../src/config/load-config.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { diffConfigs, planReload } from '../../../src/config/reload/plan-reload.ts';
import type { Certificates, KeyPair } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';

describe('the certificates for clients', () => {
  let files: Certificates;
  before(async () => {
    files = await createCertificates();
  });
  after(() => files.remove());

  function load(tls: object | undefined, listen?: string): LoadResult {
    const upstreams = { app: { servers: ['http://127.0.0.1:3000'] } };
    const text = JSON.stringify({ listen, tls, upstreams, routes: [{ upstream: 'app' }] });
    return loadConfig(text, join(files.dir, 'sluice.yaml'), {});
  }
  function messages(tls: object, listen?: string): readonly string[] {
    const result = load(tls, listen);
    const found = 'errors' in result ? result.errors : result.warnings;
    return found.map(({ path, message, hint }) => `${path}: ${message} (${hint})`);
  }

  it('are loaded with the hosts for which they are valid', async () => {
    await files.issue('several', 'DNS:A.test,IP:10.0.0.1,DNS:*.b.test,URI:spiffe://c.test/d');
    const result = load({ certificates: [{ cert: 'several.pem', key: 'several.key' }] });
    assert.ok('config' in result);
    const [certificate] = result.config.tls?.certificates ?? [];
    assert.deepEqual(certificate?.hosts, ['a.test', '*.b.test']);
    assert.match(certificate.cert, /BEGIN CERTIFICATE/);
    assert.match(certificate.key, /BEGIN PRIVATE KEY/);
  });

  describe('at a reload', () => {
    const REDIRECT = { redirect: '127.0.0.1:8080', publicPort: 8443 };

    async function configWith(settings: object | undefined, name = 'reload'): Promise<Config> {
      const certificates = [await files.issue(name, `DNS:${name}.test`)];
      const result = load(settings && { certificates, ...settings }, '127.0.0.1:8443');
      assert.ok('config' in result);
      return result.config;
    }
    function reload(running: Config, loaded: Config) {
      const plan = planReload(running, loaded, diffConfigs(running, loaded));
      assert.ok('config' in plan);
      const waiting = plan.changes.filter((change) => change.needsRestart).map(({ text }) => text);
      return { tls: plan.config.tls, waiting };
    }

    it('apply immediately, while a new redirect waits for a restart', async () => {
      const running = await configWith(REDIRECT);
      const loaded = await configWith({ redirect: '0.0.0.0:8080', publicPort: 9443 }, 'renewed');

      assert.deepEqual(reload(running, loaded), {
        tls: { ...loaded.tls, redirect: running.tls?.redirect },
        waiting: ['tls.redirect 127.0.0.1:8080 → 0.0.0.0:8080'],
      });
    });

    it('can be added, while their redirect waits', async () => {
      const loaded = await configWith(REDIRECT);

      assert.deepEqual(reload(await configWith(undefined), loaded), {
        tls: { ...loaded.tls, redirect: undefined },
        waiting: ['tls.redirect none → 127.0.0.1:8080'],
      });
    });

    it('keep the target of a redirect that was removed, but is still open', async () => {
      const { tls, waiting } = reload(await configWith(REDIRECT), await configWith({}));

      assert.equal(tls?.publicPort, 8443);
      assert.deepEqual(waiting, [
        'tls.redirect 127.0.0.1:8080 → none',
        'tls.publicPort 8443 → 443',
      ]);
    });

    it('can only be removed if no redirect is open', async () => {
      const withoutTls = await configWith(undefined);

      assert.equal(reload(await configWith({}), withoutTls).tls, undefined);
      assert.deepEqual(planReload(await configWith(REDIRECT), withoutTls), {
        error: 'removing tls requires a restart, because the port of tls.redirect is open',
      });
    });
  });

  it('cause a warning if they are never used', async () => {
    const [a, aAgain, aRsa, aAndB, b, bRsa] = await Promise.all([
      files.issue('a', 'DNS:a.test'),
      files.issue('a-again', 'DNS:a.test'),
      files.issueRsa('a-rsa', 'DNS:a.test'),
      files.issue('a-and-b', 'DNS:a.test,DNS:b.test'),
      files.issue('b', 'DNS:b.test'),
      files.issueRsa('b-rsa', 'DNS:b.test'),
    ]);
    const warnings = (...certificates: readonly KeyPair[]) => messages({ certificates }).join('\n');

    assert.equal(warnings(a, aRsa), '');
    assert.equal(warnings(a, b), '');
    assert.equal(warnings(a, aAndB), '');
    assert.match(warnings(a, aAgain), /^tls\/certificates\/1\/cert: .* never used.*$/);
    assert.match(warnings(aAndB, bRsa), /^tls\/certificates\/1\/cert: .* never used.*$/);
    assert.equal(warnings(a, b, bRsa), '');
    assert.equal(warnings(a, bRsa), '');
  });

  it('need their own keys, which must not be encrypted', () => {
    const encrypt = [
      'pkey',
      '-in',
      'server.key',
      '-aes256',
      '-passout',
      'pass:x',
      '-out',
      'locked.key',
    ];
    execFileSync('openssl', encrypt, { cwd: files.dir });
    const certificates = ['ca.key', 'locked.key'].map((key) => ({ cert: 'server.pem', key }));
    assert.deepEqual(messages({ certificates }), [
      'tls/certificates/0/key: the key does not match the certificate ' +
        '(use the key of this certificate)',
      'tls/certificates/1/key: "locked.key" contains an encrypted key, which is not supported ' +
        '(decrypt it with openssl pkey -in <file> -out <new file>)',
    ]);
  });

  it('have no settings without effect', () => {
    const certificates = [{ cert: 'server.pem', key: 'server.key' }];
    assert.deepEqual(messages({ certificates, clientAuth: 'optional', publicPort: 8443 }), [
      'tls/clientAuth: clientAuth has no effect without clientCa ' +
        '(set clientCa, or remove clientAuth)',
      'tls/publicPort: publicPort has no effect without redirect ' +
        '(set redirect, or remove publicPort)',
    ]);
    const redirect = '127.0.0.1:8080';
    assert.deepEqual(messages({ certificates, clientCa: 'ca.pem', redirect }), [
      'tls/redirect: listen and tls.redirect both use port 8080 (use another port for one of them)',
    ]);
  });

  it('are not for Unix sockets', () => {
    assert.deepEqual(
      messages({ certificates: [{ cert: 'server.pem', key: 'server.key' }] }, 'unix:/run/a.sock'),
      [
        'tls: a Unix socket does not support TLS (remove tls; terminate TLS at the proxy in ' +
          'front of the socket)',
      ],
    );
  });

  it('cause a warning after they have expired', async (t) => {
    await files.issue('old', 'DNS:old.test');
    t.mock.method(systemClock, 'now', () => Date.UTC(2100, 0));
    const [warning = '', ...others] = messages({
      certificates: [{ cert: 'old.pem', key: 'old.key' }],
    });
    assert.match(
      warning,
      /^tls\/certificates\/0\/cert: the certificate expired on .* 20\d\d GMT \(renew it; changes to the file apply without a restart\)$/,
    );
    assert.deepEqual(others, []);
  });
});
