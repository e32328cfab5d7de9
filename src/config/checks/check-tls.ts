/** Checks credentials and TLS settings for servers, and their files. */
import { systemClock } from '../../base/clock.ts';
import { socketPath } from '../addresses/address.ts';
import { belongTogether, expiredOn, hostsOf, sitesOf } from '../certificates/pem-files.ts';
import type { Address, KeySource } from '../config.ts';
import type { ListenerTlsShape, TlsShape } from '../schema/shapes.ts';
import { checkIssuerNames } from './check-issuers.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

interface Credentials {
  readonly username: string | undefined;
  readonly password: string | undefined;
}

interface Listener {
  readonly listen: Address;
  readonly tls: Pick<ListenerTlsShape, 'certificates' | 'clientCa'> | undefined;
}

/**
 * Checks the files for a connection to a server. `block` is the path of the block that contains
 * `tls`, such as `redis`. `code` is the code of errors about the pair of certificate and key.
 */
export function checkTlsFiles(
  block: string,
  tls: TlsShape,
  code: string,
  context: ValidationContext,
): void {
  if ((tls.cert === undefined) !== (tls.key === undefined)) {
    const present = tls.key === undefined ? 'cert' : 'key';
    const missing = tls.key === undefined ? 'key' : 'cert';
    const message = `${present} is set, but ${missing} is missing`;
    reporter(context, code).atKey(`${block}/tls/${present}`, message, 'set both, or neither');
  }
  checkFile(`${block}/tls/ca`, tls.ca, 'certificate', context);
  const cert = checkKeyPair(`${block}/tls`, tls, code, context);
  if (cert !== undefined) warnIfExpired(cert, `${block}/tls/cert`, context);
}

/** Checks the `tls` block of a listener, whose path is `block`. */
export function checkListenerTls(
  block: string,
  { tls, listen }: Listener,
  context: ValidationContext,
): void {
  if (tls === undefined) return;

  if (socketPath(listen.host) !== undefined) {
    const hint = 'remove tls; terminate TLS at the proxy in front of the socket';
    reporter(context, 'listener-tls').atKey(block, 'a Unix socket does not support TLS', hint);
  }
  checkFile(`${block}/clientCa`, tls.clientCa, 'certificate', context);
  checkPrerequisite(block, 'clientAuth', 'clientCa', context);
  checkPrerequisite(block, 'publicPort', 'redirect', context);

  const valid: string[] = [];
  for (const [i, files] of tls.certificates.entries()) {
    const path = `${block}/certificates/${i}`;
    const cert = checkKeyPair(path, files, 'listener-tls', context);
    if (cert === undefined) continue;
    warnIfExpired(cert, `${path}/cert`, context);
    valid.push(cert);
  }
  if (valid.length === tls.certificates.length) warnIfNotServed(block, valid, context);
}

/** Warns about certificates that no client gets. Each host gets the first site that names it. */
function warnIfNotServed(
  block: string,
  certificates: readonly string[],
  context: ValidationContext,
): void {
  const listed = certificates.map((cert, i) => ({
    cert,
    hosts: hostsOf(cert),
    path: `${block}/certificates/${i}/cert`,
  }));
  const servedHosts = new Set<string>();
  for (const [i, site] of sitesOf(listed).entries()) {
    const hosts = site.flatMap((certificate) => certificate.hosts);
    const isUnused = i > 0 && hosts.every((host) => servedHosts.has(host));
    for (const host of hosts) servedHosts.add(host);
    if (!isUnused) continue;

    const message =
      'this certificate is never used, because earlier certificates already cover all of its ' +
      'hosts';
    const hint = 'remove it; to offer both RSA and ECDSA, give two certificates the same hosts';
    for (const { path } of site) warner(context, 'unused-certificate').atValue(path, message, hint);
  }
}

/** Reports a setting of a block that has no effect without another setting of that block. */
function checkPrerequisite(
  block: string,
  setting: string,
  needed: string,
  context: ValidationContext,
): void {
  const { places } = context;
  if (!places.written(`${block}/${setting}`) || places.written(`${block}/${needed}`)) return;

  const message = `${setting} has no effect without ${needed}`;
  const hint = `set ${needed}, or remove ${setting}`;
  reporter(context, 'listener-tls').atKey(`${block}/${setting}`, message, hint);
}

function warnIfExpired(cert: string, path: string, context: ValidationContext): void {
  const validTo = expiredOn(cert, systemClock.now());
  if (validTo === undefined) return;

  const message = `the certificate expired on ${validTo}`;
  const hint = 'renew it; changes to the file apply without a restart';
  warner(context, 'expired-certificate').atValue(path, message, hint);
}

/**
 * Checks a `key` that identifies clients, such as that of a limit. Reports a source that no request
 * can have: a claim of a token without the `jwt` block, or a certificate without `tls.clientCa`.
 */
export function checkPresence(
  key: readonly KeySource[],
  path: string,
  context: ValidationContext,
): void {
  if (context.file.jwt === undefined && key.some(({ kind }) => kind === 'jwt')) {
    const hint = 'add jwt: { jwks: https://…, issuer: https://…, audience: … }';
    reporter(context, 'no-jwt').atValue(path, 'JWT claims require the jwt block', hint);
  }
  checkIssuerNames(key, path, context);

  if (context.file.tls?.clientCa === undefined && key.some(({ kind }) => kind === 'certificate')) {
    const message = 'this key requires client certificates, which tls.clientCa enables';
    const hint = 'set tls.clientCa to a file with the authorities that issue them';
    reporter(context, 'no-client-ca').atValue(path, message, hint);
  }
}

/** Returns the content of a PEM file, or undefined if it is not set or has been reported. */
function checkFile(
  path: string,
  file: string | undefined,
  holds: 'certificate' | 'key',
  context: ValidationContext,
): string | undefined {
  const { places, pem } = context;
  if (file === undefined) return undefined;
  const reading = pem.read(file, holds);
  if ('text' in reading) return reading.text;

  const message = `${places.show(path, file)} ${reading.error}`;
  reporter(context, 'bad-file').atValue(path, message, reading.hint);
  return undefined;
}

/** Checks `cert` and `key` of the block at `path`. Returns the certificate if it is valid. */
function checkKeyPair(
  path: string,
  files: { readonly cert: string | undefined; readonly key: string | undefined },
  code: string,
  context: ValidationContext,
): string | undefined {
  const cert = checkFile(`${path}/cert`, files.cert, 'certificate', context);
  const key = checkFile(`${path}/key`, files.key, 'key', context);
  if (cert !== undefined && key !== undefined && !belongTogether(cert, key)) {
    const hint = 'use the key of this certificate';
    reporter(context, code).atKey(`${path}/key`, 'the key does not match the certificate', hint);
  }
  return cert;
}

/** Checks the `tls` blocks of all upstreams. */
export function checkUpstreamTls(context: ValidationContext): void {
  for (const [name, { servers, tls }] of context.file.upstreams) {
    if (tls === undefined) continue;
    const block = `upstreams/${name}`;
    checkTlsFiles(block, tls, 'upstream-tls', context);
    if (servers.some((server) => server.startsWith('https:'))) continue;
    const message = 'the tls block has no effect: no server uses TLS';
    reporter(context, 'upstream-tls').atKey(`${block}/tls`, message, 'use https:// in servers');
  }
}

/** Reports a user without a password in the block at `path`. */
export function checkUser(
  path: string,
  block: Credentials | undefined,
  code: string,
  context: ValidationContext,
): void {
  if (block?.username === undefined || block.password !== undefined) return;

  const message = 'username is set, but password is missing';
  const hint = 'set password; if the user has none, use any value';
  reporter(context, code).atKey(`${path}/username`, message, hint);
}
