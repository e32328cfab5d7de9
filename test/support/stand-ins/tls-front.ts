/** A TLS front for a plain server, which can fail at each step of connecting. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer } from 'node:net';
import { duplexPair } from 'node:stream';
import { createServer as createTlsServer } from 'node:tls';
import { systemClock } from '../../../src/base/clock.ts';
import type { KeyPair } from '../inputs/certificates.ts';

/** The replies are those of the server, after the TLS handshake. */
export type ConnectionStep = 'accept' | 'handshake' | 'first reply' | 'second reply';

export interface Fault {
  readonly step: ConnectionStep;
  /** `delay` continues after a second. `alert` sends a TLS record that the client rejects. */
  readonly action: 'none' | 'stall' | 'delay' | 'reset' | 'alert';
  /** Replaces the certificate of the front. */
  readonly certificate?: KeyPair;
  /** Whether the front requires a client certificate, and trusts none. */
  readonly rejectsClients?: boolean;
}

export interface TlsFrontOptions {
  /** The port of the server on 127.0.0.1. */
  readonly target: number;
  readonly certificate: KeyPair;
  /** The protocol to select by ALPN. */
  readonly protocol?: 'h2' | undefined;
  /** Changes replies, for example the address that a server announces. */
  readonly rewrite?: (reply: string) => string;
}

export interface TlsFront extends AsyncDisposable {
  readonly port: number;
  /** The server name (SNI) of each completed handshake; false if the client has sent none. */
  readonly serverNames: readonly (string | false | null)[];
  /** The number of connections that have met the fault, and have ended or outlived its delay. */
  failures(): number;
  /** The number of replies since the last call of `restart`. */
  replies(): number;
  /** Closes all connections. New connections meet the fault, if there is one. */
  restart(fault?: Fault): void;
}

/** Longer than the timeouts of commands, and shorter than the timeouts of connecting. */
const DELAY_MS = 1_000;
const FATAL_ALERT = Buffer.from([21, 3, 3, 0, 2, 2, 50]);
const REPLY_STEPS: readonly ConnectionStep[] = ['first reply', 'second reply'];

/** Listens on a free port of 127.0.0.1. */
export async function startTlsFront(options: TlsFrontOptions): Promise<TlsFront> {
  const { target, protocol, rewrite = (reply) => reply } = options;
  const sockets = new Set<Socket>();
  const serverNames: (string | false | null)[] = [];
  let fault: Fault | undefined;
  let failed = new Set<Socket>();
  let replies = 0;

  const server = createServer({ noDelay: true, allowHalfOpen: true }, (client) => {
    const failedOfFault = failed;
    const output = new FaultyOutput(client, fault, () => failedOfFault.add(client));
    const [outside, inside] = duplexPair();
    sockets.add(client);
    client.on('error', () => {}).pipe(outside);
    client.on('close', () => {
      sockets.delete(client);
      inside.destroy();
    });
    outside.on('error', () => {}).on('data', (bytes: Buffer) => output.write(bytes));
    inside.on('close', () => setImmediate(() => output.end()));

    const { cert, key } = fault?.certificate ?? options.certificate;
    const terminator = createTlsServer({
      cert: readFileSync(cert),
      key: readFileSync(key),
      requestCert: fault?.rejectsClients === true,
      ALPNProtocols: protocol && [protocol],
    });
    terminator.on('secureConnection', (plain) => {
      serverNames.push(plain.servername);
      const backend = connect({ port: target, host: '127.0.0.1', noDelay: true });
      const steps = [...REPLY_STEPS];
      backend.on('data', (reply: Buffer) => {
        replies++;
        output.step = steps.shift();
        plain.write(rewrite(reply.toString('latin1')), 'latin1');
      });
      backend.on('error', () => {}).on('close', () => plain.end());
      plain.on('error', () => {}).pipe(backend);
      client.on('close', () => backend.destroy());
    });
    terminator.emit('connection', inside);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');

  const restart = (next?: Fault): void => {
    for (const socket of sockets) socket.destroy();
    fault = next;
    failed = new Set();
    replies = 0;
  };
  return {
    port: (server.address() as AddressInfo).port,
    serverNames,
    failures: () => failed.size,
    replies: () => replies,
    restart,
    [Symbol.asyncDispose]: async () => {
      const closed = once(server.close(), 'close');
      restart();
      await closed;
    },
  };
}

/** Sends the encrypted bytes of one connection to the client, and applies the fault to them. */
class FaultyOutput {
  /** The step to which the next bytes belong. */
  step: ConnectionStep | undefined = 'handshake';
  readonly #client: Socket;
  readonly #onFailed: () => void;
  /** Undefined once it has been applied. */
  #fault: Fault | undefined;
  /** The bytes that a stall or a delay holds back. */
  #held: Buffer[] | undefined;

  constructor(client: Socket, fault: Fault | undefined, onFailed: () => void) {
    this.#client = client;
    this.#fault = fault;
    this.#onFailed = onFailed;
    if (fault?.step === 'accept') this.#apply(fault, Buffer.alloc(0));
  }

  write(bytes: Buffer): void {
    if (this.#fault !== undefined && this.#fault.step === this.step)
      this.#apply(this.#fault, bytes);
    else if (this.#held === undefined) this.#client.write(bytes);
    else this.#held.push(bytes);
  }

  end(): void {
    if (this.#held === undefined) this.#client.end();
  }

  #apply({ action }: Fault, bytes: Buffer): void {
    const client = this.#client;
    this.#fault = undefined;
    client.once('end', this.#onFailed).once('close', this.#onFailed);

    if (action === 'none' || action === 'alert') {
      client.write(action === 'alert' ? Buffer.concat([bytes, FATAL_ALERT]) : bytes);
      return;
    }

    const half = Math.floor(bytes.length / 2);
    const held = [bytes.subarray(half)];
    this.#held = held;
    client.write(bytes.subarray(0, half), () => {
      if (action === 'reset' && !client.destroyed) client.resetAndDestroy();
    });
    if (action !== 'delay') return;

    systemClock.after(DELAY_MS, () => {
      this.#held = undefined;
      client.write(Buffer.concat(held), this.#onFailed);
    });
  }
}
