/** The protocols between a client and the proxy. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { ClientHttp2Session } from 'node:http2';
import { connect as connectHttp2 } from 'node:http2';
import { text } from 'node:stream/consumers';
import { connect as connectTls, createSecureContext } from 'node:tls';
import { WebSocket, WebSocketServer } from 'ws';
import { request } from '../../../../test/support/clients/http.ts';
import { createCertificates } from '../../../../test/support/inputs/certificates.ts';
import { startUpstream } from '../../../../test/support/stand-ins/upstream.ts';
import { sampleServers } from '../cpu-time.ts';
import { CONNECTIONS, sampleRequests } from '../gateway.ts';
import { drawWord, times } from '../inputs.ts';
import { besidePlainGet, startProxy } from '../proxy-row.ts';
import type { Context, Row } from '../row.ts';

/** Starts a proxy with TLS, whose upstream responds with `body`. */
async function startTlsProxy(context: Context, body: string) {
  const { ca, cert, key, remove } = await createCertificates();
  context.cleanup.defer(remove);
  const tls = { certificates: [{ cert, key }] };
  const gateway = await startProxy(context, { tls }, (_request, response) => response.end(body));
  return { ...gateway, secureContext: createSecureContext({ ca: readFileSync(ca) }) };
}

async function getOverHttp2(session: ClientHttp2Session, headers: object = {}): Promise<void> {
  const stream = session.request({ ':path': '/', ...headers });
  const [[head]] = await Promise.all([once(stream, 'response'), once(stream.resume(), 'end')]);
  assert.equal(head[':status'], 200);
}

export const PROTOCOL_ROWS: readonly Row[] = [
  besidePlainGet({
    name: 'protocols/http1',
    size: 20_000,
    unit: 'bytes of response',
    async prepareFeature(context) {
      const body = Buffer.from(drawWord(context.random, context.size));
      const gateway = await startProxy(context, {}, (_request, response) => response.end(body));
      return sampleRequests(gateway, { requests: [{}] });
    },
  }),
  besidePlainGet({
    name: 'protocols/connections',
    size: 4,
    unit: 'clients that connect for each request',
    async prepareFeature(context) {
      const { pid, port } = await startProxy(context);
      const client = async () => assert.equal((await request({ port })).status, 200);
      return sampleServers([pid], Array(context.size).fill(client));
    },
  }),
  besidePlainGet({
    name: 'protocols/http2',
    size: 9,
    unit: 'headers',
    async prepareFeature(context) {
      const { random, size } = context;
      const { pid, url } = await startProxy(context);
      const session = connectHttp2(url);
      context.cleanup.defer(() => session.destroy());
      const names = times(size, () => `x-${drawWord(random)}`);
      const clients = times(CONNECTIONS, () => {
        const headers = Object.fromEntries(names.map((name) => [name, random.hex(30)]));
        return () => getOverHttp2(session, headers);
      });
      return sampleServers([pid], clients);
    },
  }),
  besidePlainGet({
    name: 'protocols/tls',
    size: 20_000,
    unit: 'bytes of response over HTTP/2',
    async prepareFeature(context) {
      const body = drawWord(context.random, context.size);
      const { pid, url, secureContext } = await startTlsProxy(context, body);
      const session = connectHttp2(url, { secureContext });
      context.cleanup.defer(() => session.destroy());
      return sampleServers(
        [pid],
        times(CONNECTIONS, () => () => getOverHttp2(session)),
      );
    },
  }),
  besidePlainGet({
    name: 'protocols/handshakes',
    size: 4,
    unit: 'clients with a TLS handshake for each request',
    async prepareFeature(context) {
      const { pid, port, secureContext } = await startTlsProxy(context, 'ok');
      const client = async (): Promise<void> => {
        const socket = connectTls({ host: '127.0.0.1', port, secureContext });
        socket.write('GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n');
        assert.match(await text(socket), /^HTTP\/1\.1 200 /);
      };
      return sampleServers([pid], Array(context.size).fill(client));
    },
  }),
  besidePlainGet({
    name: 'protocols/websocket',
    size: 1_000,
    unit: 'bytes, echoed',
    async prepareFeature(context) {
      const upstream = context.cleanup.use(await startUpstream());
      new WebSocketServer({ server: upstream.server }).on('connection', (socket) => {
        socket.on('message', (message) => socket.send(message));
      });
      const upstreams = { app: { servers: [upstream.url] } };
      const { pid, port } = await startProxy(context, { upstreams });

      const message = Buffer.from(drawWord(context.random, context.size));
      const openClient = async () => {
        const socket = new WebSocket(`ws://127.0.0.1:${port}`);
        context.cleanup.defer(() => socket.terminate());
        await once(socket, 'open');
        return () => {
          socket.send(message);
          return once(socket, 'message');
        };
      };
      return sampleServers([pid], await Promise.all(times(CONNECTIONS, openClient)));
    },
  }),
];
