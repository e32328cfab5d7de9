/**
 * Files with several certificates. OpenSSL skips some damaged certificates, and stops at others,
 * without an error. A real handshake shows which certificates of a bundle it has loaded.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { connect, createServer, rootCertificates } from 'node:tls';
import { loadConfig } from '../../../src/config/load-config.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';

const files = await createCertificates();
const ca = readFileSync(files.ca, 'utf8');
const cert = readFileSync(files.cert, 'utf8');
const key = readFileSync(files.key, 'utf8');
/** The line in which the text after `cert` starts. */
const NEXT_LINE = cert.split('\n').length;
const BUNDLE = 'bundle.pem';

function errorsOf(content: string | Buffer, settings?: object): string[] {
  writeFileSync(join(files.dir, BUNDLE), content);
  const upstreams = { app: { servers: ['https://127.0.0.1:3000'], tls: { ca: BUNDLE } } };
  const text = JSON.stringify({ routes: [{ upstream: 'app' }], upstreams, ...settings });
  const result = loadConfig(text, join(files.dir, 'sluice.yaml'), {});
  return 'errors' in result ? result.errors.map(({ message, hint }) => `${message} (${hint})`) : [];
}

/** Whether a client with this bundle trusts a server whose certificate is from `ca`. */
async function isTrustedWith(bundle: string): Promise<boolean> {
  await using server = createServer({ cert, key }, (socket) => socket.end());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const socket = connect({ host: '127.0.0.1', port, ca: bundle, rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  await once(socket.resume(), 'close');
  return socket.authorized;
}

describe('a file with several certificates', () => {
  after(() => files.remove());

  const trust = ['x509', '-in', files.ca, '-trustout', '-addtrust', 'serverAuth'];
  const intact: Record<string, string> = {
    'text between them': `subject=a\n${cert}\n----------\n# Főtanúsítvány\n${ca}the end`,
    'CRLF, and spaces at the ends of lines': (cert + ca).replaceAll('\n', ' \r\n'),
    'a byte order mark from each of its parts': `\uFEFF${cert}\uFEFF${ca}`,
    'private keys': key + cert + key + ca + key,
    'no final line break': cert + ca.trimEnd(),
    'a certificate that is commented out': cert.replaceAll(/^(?=.)/gm, '# ') + ca,
    'trust settings': execFileSync('openssl', trust, { encoding: 'utf8' }),
    'all public authorities': `${rootCertificates.join('\n')}\n${ca}`,
  };
  for (const [name, bundle] of Object.entries(intact)) {
    it(`may have ${name}`, async () => {
      assert.deepEqual(errorsOf(bundle), []);
      assert.ok(await isTrustedWith(bundle));
    });
  }

  const caLines = ca.split('\n');
  const OWN_LINE = 'has a damaged BEGIN or END line';
  const damaged: Record<string, [bundle: string, error: string, line: number]> = {
    'two that share a line': [cert.trimEnd() + ca, OWN_LINE, NEXT_LINE - 1],
    'one that is indented': [cert + ca.replaceAll(/^/gm, '  '), OWN_LINE, NEXT_LINE],
    'one on a single line': [cert + caLines.join('\\n'), OWN_LINE, NEXT_LINE],
    'a lost dash': [cert + ca.slice(1), OWN_LINE, NEXT_LINE],
    'dashes from a word processor': [cert + ca.replaceAll('-----', '—–'), OWN_LINE, NEXT_LINE],
    'a lost END line': [cert.replace(/-----END.*\n/, '') + ca, 'has no END line for the', 1],
    'a cut end': [cert + ca.slice(0, 200), 'has no END line for the', NEXT_LINE],
    'a lost BEGIN line': [
      cert + caLines.slice(1).join('\n'),
      'has no BEGIN line for the',
      NEXT_LINE + caLines.length - 3,
    ],
    'a lost line': [
      cert + caLines.toSpliced(3, 1).join('\n'),
      'contains an invalid certificate',
      NEXT_LINE,
    ],
    'a byte order mark after an empty line': [
      `${cert}\n\uFEFF${ca}`,
      'has a byte order mark',
      NEXT_LINE + 1,
    ],
    'a damaged key': [cert + key.replace(/\n./, '\n!') + ca, 'contains an invalid PEM', NEXT_LINE],
    'PKCS #7': [cert + ca.replaceAll('CERTIFICATE', 'PKCS7'), 'contains .* PKCS #7', NEXT_LINE],
  };
  for (const [name, [bundle, error, line]] of Object.entries(damaged)) {
    it(`is refused for ${name}`, async () => {
      const expected = new RegExp(`^"bundle.pem" ${error}.* in line ${line} \\(.+\\)$`);
      assert.match(errorsOf(bundle).join('\n'), expected);
      assert.equal(await isTrustedWith(bundle), false);
    });
  }

  it('is checked in each setting that names one', () => {
    const pair = { cert: BUNDLE, key: files.key };
    const tls = { ca: BUNDLE, ...pair };
    const errors = errorsOf(cert + ca.slice(0, 200), {
      tls: { certificates: [pair], clientCa: BUNDLE },
      upstreams: { app: { servers: ['https://127.0.0.1:3000'], tls } },
      redis: { url: 'rediss://127.0.0.1', keyPrefix: 'shop', tls },
    });
    assert.equal(errors.filter((error) => error.includes('has no END line')).length, 6);
  });

  it('must not be in UTF-16', () => {
    assert.match(errorsOf(Buffer.from(`\uFEFF${ca}`, 'utf16le')).join(), /no PEM .* as UTF-8/);
  });
});
