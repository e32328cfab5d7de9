/** Opens connections that all begin their TLS handshakes at the same moment. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { Duplex } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import type { SecureContext, SecureContextOptions } from 'node:tls';
import { connect as connectTls, createSecureContext } from 'node:tls';
import { TLS } from '../negotiation.ts';

export const BURST_SIZE = 500;

/** Clients offer nothing else, so every proxy negotiates these parameters or fails. */
export const TLS_PARAMETERS: SecureContextOptions = {
  minVersion: TLS.version,
  ciphers: TLS.cipher,
  ecdhCurve: TLS.group,
};

/** The proxy gets this long to accept the connections, so that the burst has only handshakes. */
const ACCEPT_MS = 200;
const BURST_TIMEOUT_MS = 30_000;

/** The time from the first ClientHello to the last completed handshake, by {@link nowMs}. */
export interface Burst {
  readonly startMs: number;
  readonly endMs: number;
}

/** An open connection whose ClientHello is computed, but not sent yet. */
interface HeldClient {
  /** Sends the ClientHello, and resolves when the proxy has completed the handshake. */
  shakeHands(signal: AbortSignal): Promise<void>;
  close(): void;
}

/** Returns milliseconds of a monotonic clock that all threads share. */
export function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Completes {@link BURST_SIZE} full handshakes on a port of loopback. Rejects if any fails. */
export async function runBurst(port: number): Promise<Burst> {
  const context = createSecureContext(TLS_PARAMETERS);
  const opening = Array.from({ length: BURST_SIZE }, () => openHeldClient(port, context));
  const clients = await Promise.all(opening);
  await sleep(ACCEPT_MS);

  const startMs = nowMs();
  await Promise.all(
    clients.map((client) => client.shakeHands(AbortSignal.timeout(BURST_TIMEOUT_MS))),
  );
  const endMs = nowMs();

  for (const client of clients) client.close();
  return { startMs, endMs };
}

async function openHeldClient(port: number, secureContext: SecureContext): Promise<HeldClient> {
  const socket = connect({ host: '127.0.0.1', port, noDelay: true });
  await once(socket, 'connect');

  // TLS writes through a stream of its own, because it would bypass the buffer of a corked socket.
  const helloWritten = Promise.withResolvers<void>();
  const transport = new Duplex({
    read() {},
    write(chunk: Buffer, _encoding, done) {
      socket.write(chunk);
      helloWritten.resolve();
      done();
    },
  });
  socket.cork();
  socket.on('data', (chunk) => transport.push(chunk));

  const client = connectTls({ socket: transport, secureContext, rejectUnauthorized: false });
  socket.on('error', (error) => client.destroy(error));
  socket.on('end', () => client.destroy(new Error('the proxy closed a connection of the burst')));
  client.resume();
  await helloWritten.promise;

  return {
    async shakeHands(signal) {
      socket.uncork();
      // In TLS 1.3, the client finishes first. A ticket proves that the proxy has finished too.
      await once(client, 'session', { signal });
    },
    close: () => socket.destroy(),
  };
}
