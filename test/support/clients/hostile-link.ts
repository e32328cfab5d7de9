/**
 * The hostile end of a connection with Sluice, as a client or as a server. It reaches a stage with
 * `encrypt`, `say` and `expect`. After that, a behavior writes to the TCP socket directly.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import { Duplex } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { connect as connectTls, createServer as createTlsServer } from 'node:tls';
import { resetConnection } from '../../../src/http/connections/reset-connection.ts';
import type { Bytes } from '../inputs/wire.ts';
import { bytes, RECORD } from '../inputs/wire.ts';
import { farEndOf } from '../machine/proc.ts';
import { eventually } from '../time/eventually.ts';
import { whileSuspended } from './resets.ts';
import type { Transcript } from './tls-record-writer.ts';
import { CIPHERS, Tls12Writer, Tls13Writer } from './tls-record-writer.ts';

export type TlsVersion = 'TLSv1.2' | 'TLSv1.3';

/** A certificate and its key, as PEM. */
export interface Identity {
  readonly cert: string;
  readonly key: string;
}

export interface HandshakeOptions {
  readonly version: TlsVersion;
  readonly protocol?: 'http/1.1' | 'h2';
  /** If true, only the first flight of this end reaches Sluice, until `resetWith` is called. */
  readonly isAbandoned?: boolean;
}

/** Node.js passes each write of TLS to a stream of JavaScript in an iteration of its own. */
const ITERATIONS_TO_FLUSH = 4;

export class Link {
  /** The TCP socket, or the Unix socket that takes its place. */
  readonly tcp: Socket;
  /** The name of Sluice's end among the results of `heldSockets`. */
  readonly farEnd: string;
  /** All that Sluice has sent, after decryption. Each character stands for one byte. */
  text = '';
  /** The TCP socket, or the TLS socket after a handshake. */
  stream: Duplex;
  readonly #serverIdentity: Identity | undefined;
  #tls: { readonly version: TlsVersion; readonly transcript: Transcript } | undefined;
  /** The part of an abandoned handshake that was not sent. */
  readonly #withheld: Buffer[] = [];
  #writer: Tls12Writer | Tls13Writer | undefined;

  /**
   * Takes a connected socket. With `serverIdentity`, this end is the server of a handshake. A Unix
   * socket needs `farEnd`, because it has no addresses that identify the other end.
   */
  constructor(tcp: Socket, serverIdentity?: Identity, farEnd = farEndOf(tcp)) {
    this.tcp = tcp.setNoDelay();
    this.stream = tcp;
    this.#serverIdentity = serverIdentity;
    this.farEnd = farEnd;
    this.#readFrom(tcp);
  }

  static async dial(port: number, localAddress: string): Promise<Link> {
    const tcp = connect({ host: '127.0.0.1', port, localAddress, allowHalfOpen: true });
    await once(tcp, 'connect');
    return new Link(tcp);
  }

  async say(...parts: readonly Bytes[]): Promise<void> {
    await new Promise((resolve) => this.stream.write(bytes(...parts), resolve));
  }

  async expect(part: Bytes): Promise<void> {
    const text = bytes(part).toString('latin1');
    await this.#waitUntil(`Sluice sends ${JSON.stringify(text)}`, () => this.text.includes(text));
  }

  async encrypt(options: HandshakeOptions): Promise<void> {
    const { version, protocol = 'http/1.1', isAbandoned = false } = options;
    const isServer = this.#serverIdentity !== undefined;
    const transcript: Transcript = { isServer, sent: [], received: [], secrets: new Map() };
    const socket = this.#tap(transcript, isAbandoned ? 1 : Infinity);

    const settings = { maxVersion: version, ciphers: CIPHERS, ALPNProtocols: [protocol] };
    const onKeyLog = (line: Buffer): void => {
      const [label = '', , secret = ''] = String(line).trim().split(' ');
      transcript.secrets.set(label, Buffer.from(secret, 'hex'));
    };
    const onSecure = (secure: TLSSocket): void => {
      this.#readFrom(secure);
      this.#tls = { version, transcript };
    };
    if (isServer) {
      const server = createTlsServer({ ...settings, ...this.#serverIdentity }, onSecure);
      server.on('keylog', onKeyLog).emit('connection', socket);
    } else {
      const client = connectTls({ ...settings, socket, rejectUnauthorized: false });
      client.on('keylog', onKeyLog).on('error', () => {});
      if (!isAbandoned) client.once('secureConnect', () => onSecure(client));
    }

    const hasBegun = (): boolean => transcript.sent.length > 0 && transcript.received.length > 0;
    await this.#waitUntil('the handshake has begun', hasBegun);
    if (!isAbandoned)
      await this.#waitUntil('the handshake has ended', () => this.#tls !== undefined);
    for (let iteration = 0; iteration < ITERATIONS_TO_FLUSH; iteration++) await nextIteration();
  }

  /** Returns an encrypted record. From the first call on, `say` no longer works. */
  record(type: number, content: Bytes): Buffer {
    return this.#takeOver().record(type, content);
  }

  /** Returns a KeyUpdate of TLS 1.3. */
  keyUpdate(): Buffer {
    const writer = this.#takeOver();
    assert.ok(writer instanceof Tls13Writer);
    return writer.keyUpdate();
  }

  /** Returns application data for the TCP socket, in a record if the link is encrypted. */
  data(content: Bytes): Buffer {
    return this.#tls === undefined ? bytes(content) : this.record(RECORD.data, content);
  }

  /** Resets the connection if possible, so that the kernel discards the rest of a flood. */
  close(): void {
    resetConnection(this.tcp);
  }

  /**
   * Sends the rest of an abandoned handshake, `last` and a reset. The process `pid` finds all of
   * them when it next reads.
   */
  resetWith(last: Bytes, pid: number): Promise<void> {
    return whileSuspended(pid, async () => {
      await new Promise((resolve) => this.tcp.write(bytes(...this.#withheld, last), resolve));
      this.close();
    });
  }

  /** Waits for a condition, and rejects if the connection closes first. */
  async #waitUntil(condition: string, isMet: () => boolean): Promise<void> {
    const isClosed = (): boolean => this.tcp.destroyed || this.tcp.readableEnded;
    await eventually(condition, () => isMet() || isClosed(), { every: 2 });
    assert.ok(isMet(), `the connection has closed before ${condition}`);
  }

  #readFrom(stream: Duplex): void {
    this.stream = stream;
    stream.on('error', () => {});
    stream.on('data', (chunk: Buffer) => {
      this.text += chunk.toString('latin1');
    });
  }

  /** Returns a stream for TLS that records both directions, and withholds all after `maxWrites`. */
  #tap({ isServer, sent, received }: Transcript, maxWrites: number): Duplex {
    const tap = new Duplex({
      read: () => {},
      write: (chunk: Buffer, _encoding, done) => {
        if (sent.length < maxWrites) {
          sent.push(chunk);
          this.tcp.write(chunk);
        } else {
          this.#withheld.push(chunk);
        }
        done();
      },
    });
    const receive = (chunk: Buffer): void => {
      received.push(chunk);
      tap.push(chunk);
    };
    this.tcp.removeAllListeners('data').on('data', receive);

    // The ClientHello of Sluice may have arrived already.
    if (isServer && this.text !== '') receive(bytes(this.text));
    this.text = '';
    return tap;
  }

  #takeOver(): Tls12Writer | Tls13Writer {
    assert.ok(this.#tls, 'the link is not encrypted');
    const { version, transcript } = this.#tls;
    this.#writer ??=
      version === 'TLSv1.2' ? new Tls12Writer(transcript) : new Tls13Writer(transcript);
    return this.#writer;
  }
}
