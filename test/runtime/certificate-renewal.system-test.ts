/** Renews certificates while the configuration file cannot be applied. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import type { TLSSocket } from 'node:tls';
import { connect } from 'node:tls';
import type { ReloadReport } from '../../src/admin/admin-deps.ts';
import type { Certificates, KeyPair } from '../support/inputs/certificates.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { ANY_PORTS, startAsChildProcess } from '../support/instances/gateway-process.ts';
import { eventually } from '../support/time/eventually.ts';

const ROUTES = [{ respond: { status: 200 } }];
/** A reload refuses to add this block, so nothing connects to the issuer. */
const JWT = { jwks: 'http://127.0.0.1:9/', issuer: 'https://id.test/', audience: 'api' };

let files: Certificates;
before(async () => {
  files = await createCertificates();
});
after(() => files.remove());

/** Replaces the files of `used` by a new certificate with this subject. */
async function renew(used: KeyPair, subject: string, host = 'a.test'): Promise<void> {
  const renewed = await files.issue(subject, `DNS:${host}`);
  copyFileSync(renewed.cert, used.cert);
  copyFileSync(renewed.key, used.key);
}

async function subjectAt({ port }: { port: number }, servername = 'a.test'): Promise<unknown> {
  const socket = connect({ host: '127.0.0.1', port, servername, rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const { CN } = socket.getPeerCertificate().subject;
  socket.destroy();
  return CN;
}

async function reload({ adminUrl }: { adminUrl: string }): Promise<ReloadReport> {
  const response = await fetch(`${adminUrl}/v1/reload`, { method: 'POST' });
  return (await response.json()) as ReloadReport;
}

function edit({ configFile }: RunningApp, config: object): void {
  writeFileSync(configFile, JSON.stringify({ ...ANY_PORTS, ...config }));
}

async function assertReloadIsReportedAsFailed({ adminUrl }: { adminUrl: string }): Promise<void> {
  const metrics = await (await fetch(`${adminUrl}/metrics`)).text();
  assert.match(metrics, /^sluice_config_last_reload_successful\S* 0$/m);
}

test('a certificate is renewed while the file has a typo, is refused, or is missing', async () => {
  const used = await files.issue('first', 'DNS:a.test');
  const config = { tls: { certificates: [used] }, routes: ROUTES };
  await using app = await startInProcess(config);
  const faults = {
    typo: () => edit(app, { ...config, rtoues: [] }),
    refused: () => edit(app, { ...config, jwt: JWT }),
    missing: () => rmSync(app.configFile),
  };

  for (const [name, causeFault] of Object.entries(faults)) {
    causeFault();
    await renew(used, name);
    await eventually(`the certificate ${name}`, async () => (await subjectAt(app)) === name);
    await assertReloadIsReportedAsFailed(app);
  }

  edit(app, config);
  await reload(app);
  assert.equal(await subjectAt(app), 'missing');
  assert.ok(!logLines(app).some(({ msg }) => msg === 'reloaded'), 'nothing else has changed');
});

test('an incomplete pair stays out, and does not hold up another site', async () => {
  const [a, b, nextA] = await Promise.all([
    files.issue('a', 'DNS:a.test'),
    files.issue('b', 'DNS:b.test'),
    files.issue('next-a', 'DNS:a.test'),
  ]);
  await using app = await startInProcess({ tls: { certificates: [a, b] }, routes: ROUTES });
  const subjects = async (): Promise<unknown[]> => {
    await reload(app);
    return [await subjectAt(app, 'a.test'), await subjectAt(app, 'b.test')];
  };

  copyFileSync(nextA.cert, a.cert);
  await renew(b, 'next-b', 'b.test');
  assert.deepEqual(await subjects(), ['a', 'next-b']);

  writeFileSync(app.configFile, '{');
  writeFileSync(a.key, readFileSync(nextA.key).subarray(0, 100));
  assert.deepEqual(await subjects(), ['a', 'next-b']);
  const problems = logLines(app).flatMap((line) => line['problems'] ?? []);
  assert.match(problems.join('\n'), /a\.key does not match the certificate .*a\.pem/);
  assert.match(problems.join('\n'), /a\.key contains an invalid private key/);

  copyFileSync(nextA.key, a.key);
  assert.deepEqual(await subjects(), ['next-a', 'next-b']);
});

test('the files of the running configuration count, not those of a refused one', async () => {
  const first = await files.issue('original', 'DNS:a.test');
  const other = await files.issue('other', 'DNS:a.test');
  await using app = await startInProcess({ tls: { certificates: [first] }, routes: ROUTES });

  // A move of the files changes nothing else.
  const moved = { cert: join(files.dir, 'moved.pem'), key: join(files.dir, 'moved.key') };
  copyFileSync(first.cert, moved.cert);
  copyFileSync(first.key, moved.key);
  edit(app, { tls: { certificates: [moved] }, routes: ROUTES });
  assert.equal((await reload(app)).result, 'unchanged');

  edit(app, { tls: { certificates: [other] }, routes: ROUTES, jwt: JWT });
  await reload(app);
  assert.equal(await subjectAt(app), 'original');

  await renew(moved, 'renewed');
  await eventually('the new certificate', async () => (await subjectAt(app)) === 'renewed');
});

test('the authority and the client certificate for an upstream are renewed, too', async (t) => {
  const pem = { cert: readFileSync(files.cert), key: readFileSync(files.key) };
  const options = { ...pem, ca: readFileSync(files.ca), requestCert: true };
  const upstream = createServer(options, ({ socket }, response) => {
    response.end((socket as TLSSocket).getPeerCertificate().subject.CN);
  });
  await once(upstream.listen(0, '127.0.0.1'), 'listening');
  t.after(() => upstream.close());
  const client = await files.issue('client', 'DNS:a.test');
  const { cert: ca } = await files.issue('wrong-authority', 'DNS:a.test');
  const servers = [`https://127.0.0.1:${(upstream.address() as AddressInfo).port}`];
  await using app = await startInProcess({
    upstreams: { app: { servers, tls: { ca, ...client } } },
    routes: [{ upstream: 'app' }],
  });
  assert.equal((await fetch(app.url)).status, 502);

  writeFileSync(app.configFile, '{');
  copyFileSync(files.ca, ca);
  await renew(client, 'next-client');
  await reload(app);
  assert.equal(await (await fetch(app.url)).text(), 'next-client');
});

test('workers get the renewed certificate, and the failed reload stays reported', async () => {
  const used = await files.issue('before', 'DNS:a.test');
  await using gateway = await startAsChildProcess({
    config: { ...ANY_PORTS, workers: 2, tls: { certificates: [used] }, routes: ROUTES },
  });

  writeFileSync(gateway.configFile ?? assert.fail(), '{');
  await renew(used, 'after');
  await eventually('the renewal', () =>
    logLines(gateway).some(({ msg }) => msg === 'loaded changed certificates'),
  );
  for (let i = 0; i < 8; i++) assert.equal(await subjectAt(gateway), 'after');
  await assertReloadIsReportedAsFailed(gateway);
});
