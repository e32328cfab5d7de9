/** Checks credentials and TLS settings for servers, and their files. */
import { X509Certificate } from 'node:crypto';
import { systemClock } from '../core/clock.ts';
import { socketPath } from './addresses.ts';
import type { Address, KeySource } from './config.ts';
import { belongTogether } from './pem-files.ts';
import type { ListenerTlsShape, TlsShape } from './schema.ts';
import type { Subject } from './subject.ts';
import { reporter } from './subject.ts';

interface Credentials {
  readonly username: string | undefined;
  readonly password: string | undefined;
}

interface Listener {
  readonly listen: Address;
  readonly tls: Pick<ListenerTlsShape, 'certificates' | 'clientCa'> | undefined;
}

/** @param block path of the block that has the `tls` block: `redis` */
export function checkTlsFiles(block: string, tls: TlsShape, code: string, subject: Subject): void {
  if ((tls.cert === undefined) !== (tls.key === undefined)) {
    const [one, other] = tls.key === undefined ? ['cert', 'key'] : ['key', 'cert'];
    const message = `${one} is set, but ${other} is missing`;
    reporter(subject, code).atKey(`${block}/tls/${one}`, message, 'set both, or neither');
  }
  checkFile(`${block}/tls/ca`, tls.ca, 'certificate', subject);
  checkKeyPair(`${block}/tls`, tls, code, subject);
}

/**
 * Checks the certificates of a listener.
 * @param block path of its `tls` block
 */
export function checkListenerTls(block: string, { tls, listen }: Listener, subject: Subject): void {
  const { places, warnings } = subject;
  if (tls === undefined) return;
  const { atKey } = reporter(subject, 'listener-tls');
  if (socketPath(listen.host) !== undefined)
    atKey(
      block,
      'a Unix socket does not support TLS',
      'remove tls; the proxy in front of the socket has certificates',
    );
  checkFile(`${block}/clientCa`, tls.clientCa, 'certificate', subject);
  for (const [setting, needed] of [
    ['clientAuth', 'clientCa'],
    ['publicPort', 'redirect'],
  ] as const) {
    if (!places.written(`${block}/${setting}`) || places.written(`${block}/${needed}`)) continue;
    atKey(
      `${block}/${setting}`,
      `${setting} has no effect without ${needed}`,
      `set ${needed}, or remove ${setting}`,
    );
  }
  for (const [i, files] of tls.certificates.entries()) {
    const path = `${block}/certificates/${i}`;
    const cert = checkKeyPair(path, files, 'listener-tls', subject);
    const { validTo } = cert === undefined ? {} : new X509Certificate(cert);
    if (validTo === undefined || Date.parse(validTo) > systemClock.now()) continue;
    warnings.add(places.valueAt(`${path}/cert`), `${path}/cert`, {
      code: 'expired-certificate',
      message: `the certificate expired on ${validTo}`,
      hint: 'renew it; changes of the file apply without a restart',
    });
  }
}

/** Reports a key that is always missing, because the block that it requires does not exist. */
export function checkPresence(key: readonly KeySource[], path: string, subject: Subject): void {
  if (subject.file.jwt === undefined && key.some(({ kind }) => kind === 'jwt')) {
    const hint = 'add jwt: { jwks: https://…, issuer: https://…, audience: … }';
    reporter(subject, 'no-jwt').atValue(path, 'claims of tokens require the jwt block', hint);
  }
  if (subject.file.tls?.clientCa !== undefined || !key.some(({ kind }) => kind === 'certificate'))
    return;
  const message = 'this key requires client certificates, which tls.clientCa enables';
  const hint = 'set tls.clientCa to a file with the authorities that issue them';
  reporter(subject, 'no-client-ca').atValue(path, message, hint);
}

/** @returns the content of a valid file */
function checkFile(
  path: string,
  file: string | undefined,
  holds: 'certificate' | 'key',
  subject: Subject,
): string | undefined {
  const { places, pem } = subject;
  if (file === undefined) return undefined;
  const reading = pem.read(file, holds);
  if ('text' in reading) return reading.text;
  reporter(subject, 'bad-file').atValue(
    path,
    `${places.show(path, file)} ${reading.error}`,
    reading.hint,
  );
  return undefined;
}

/**
 * @param path of the section with `cert` and `key`.
 * @returns the certificate, if its file is valid
 */
function checkKeyPair(
  path: string,
  files: { readonly cert: string | undefined; readonly key: string | undefined },
  code: string,
  subject: Subject,
): string | undefined {
  const cert = checkFile(`${path}/cert`, files.cert, 'certificate', subject);
  const key = checkFile(`${path}/key`, files.key, 'key', subject);
  if (cert !== undefined && key !== undefined && !belongTogether(cert, key)) {
    const hint = 'use the key of this certificate';
    reporter(subject, code).atKey(`${path}/key`, 'the key does not match the certificate', hint);
  }
  return cert;
}

export function checkUpstreamTls(subject: Subject): void {
  for (const [name, { servers, tls }] of subject.file.upstreams) {
    if (tls === undefined) continue;
    const block = `upstreams/${name}`;
    checkTlsFiles(block, tls, 'upstream-tls', subject);
    if (servers.some((server) => server.startsWith('https:'))) continue;
    const message = 'the tls block has no effect: no server uses TLS';
    reporter(subject, 'upstream-tls').atKey(`${block}/tls`, message, 'use https:// in servers');
  }
}

/**
 * Reports a user without a password.
 * @param path of the block
 */
export function checkUser(
  path: string,
  block: Credentials | undefined,
  code: string,
  subject: Subject,
): void {
  if (block?.username === undefined || block.password !== undefined) return;
  const hint = 'set password; if the user has none, use any value';
  reporter(subject, code).atKey(
    `${path}/username`,
    'username is set, but password is missing',
    hint,
  );
}
