/**
 * Checks that a proxy speaks the protocols of its scenario. Defaults differ between proxies: nginx
 * 1.22, for example, does not offer TLS 1.3 unless it is told to.
 */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import type { Socket } from 'node:net';
import { connect as connectTcp } from 'node:net';
import { json } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import { connect as connectTls } from 'node:tls';
import type { Running, Setting } from './contestant.ts';

/** The parameters of all TLS connections. The load generators offer no other cipher or group. */
export const TLS = {
  version: 'TLSv1.3',
  cipher: 'TLS_AES_128_GCM_SHA256',
  group: 'X25519',
} as const;

/** At this path, the upstream responds with a `Received`. */
export const PROBE_PATH = '/probe';

/** How a request has arrived at the upstream. */
interface Received {
  readonly protocol: string;
  /** The number of requests on its connection so far, including this request. */
  readonly requestsOnConnection: number;
}

const PROBE_HEADERS = { 'x-api-key': 'probe' };
const PROBE_TIMEOUT_MS = 10_000;

/**
 * Sends two requests through a proxy, and checks its connections to the client and the upstream.
 *
 * @throws AssertionError if a protocol differs from the setting, or if the proxy does not reuse
 *   its connections to the upstream.
 */
export async function assertNegotiated(proxy: Running, setting: Setting): Promise<void> {
  // The first request leaves a connection to the upstream, which the second must find.
  await probe(proxy, setting);
  const received = await probe(proxy, setting);

  const expected = proxy.usesHttp2Upstream === true ? 'HTTP/2.0' : 'HTTP/1.1';
  assertSame('the protocol to the upstream', received.protocol, expected);
  assert(received.requestsOnConnection > 1, 'connections to the upstream are not reused');
}

async function probe({ origin }: Running, setting: Setting): Promise<Received> {
  const socket = await open(Number(new URL(origin).port), setting);
  socket.setTimeout(PROBE_TIMEOUT_MS, () => socket.destroy(new Error('the probe timed out')));
  try {
    const send = setting.http2 ? probeHttp2 : probeHttp1;
    return (await send(origin, socket)) as Received;
  } finally {
    socket.destroy();
  }
}

async function open(port: number, setting: Setting): Promise<Socket> {
  const host = '127.0.0.1';
  if (!setting.tls) return connectTcp({ host, port });

  const protocol = setting.http2 ? 'h2' : 'http/1.1';
  const socket = connectTls({
    host,
    port,
    ALPNProtocols: [protocol],
    // TLS 1.2 is offered, too, so that the error names the version that the proxy has chosen.
    ciphers: `${TLS.cipher}:ECDHE-ECDSA-AES128-GCM-SHA256`,
    ecdhCurve: `${TLS.group}:P-256`,
    // The certificate is compared with its file instead.
    rejectUnauthorized: false,
  });
  try {
    await once(socket, 'secureConnect', { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
    assertHandshake(socket, protocol, setting.certificate.cert);
    return socket;
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

function assertHandshake(socket: TLSSocket, protocol: string, certificateFile: string): void {
  const { fingerprint256 } = new X509Certificate(readFileSync(certificateFile));
  const key = socket.getEphemeralKeyInfo();

  assertSame('the TLS version', socket.getProtocol(), TLS.version);
  assertSame('the cipher', socket.getCipher().standardName, TLS.cipher);
  assertSame('the group', key !== null && 'name' in key && key.name, TLS.group);
  assertSame('the application protocol', socket.alpnProtocol, protocol);
  assertSame('the certificate', socket.getPeerCertificate().fingerprint256, fingerprint256);
}

async function probeHttp1(origin: string, socket: Socket): Promise<unknown> {
  const request = get({
    path: PROBE_PATH,
    headers: { ...PROBE_HEADERS, host: new URL(origin).host, connection: 'keep-alive' },
    createConnection: () => socket,
  });
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request.on('response', resolve).on('error', reject);
  });

  assertSame('the status of the probe', response.statusCode, 200);
  assert(response.headers.connection !== 'close', 'connections of clients are not kept alive');
  return await json(response);
}

async function probeHttp2(origin: string, socket: Socket): Promise<unknown> {
  const session = connectHttp2(origin, { createConnection: () => socket });
  try {
    const stream = session.request({ ':path': PROBE_PATH, ...PROBE_HEADERS });
    session.on('error', (error) => stream.destroy(error));
    const [headers] = await once(stream, 'response');

    assertSame('the status of the probe', headers[':status'], 200);
    return await json(stream);
  } finally {
    session.destroy();
  }
}

function assertSame(subject: string, actual: unknown, expected: string | number): void {
  assert(actual === expected, `${subject} is ${String(actual)} instead of ${expected}`);
}
