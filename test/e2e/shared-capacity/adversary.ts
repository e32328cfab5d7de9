/** A hostile client with one address and one API key, which plays random moves. */
import type { OutgoingHttpHeaders } from 'node:http';
import { request } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import type { Writable } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { Random } from '../../../src/base/random.ts';
import { destroySession } from '../../support/clients/node-http2.ts';
import type { Credential, Move, PromptBody } from './moves.ts';
import { bytesOf, drawMove } from './moves.ts';

export const CHAT_PATH = '/v1/chat/completions';

const ADDRESS = '127.0.0.66';
const DRIP_INTERVAL_MS = 200;

/** The requests of one move. */
interface Requests {
  readonly streams: readonly Writable[];
  leave(): Promise<void>;
}

const ignore = (): void => {};

export class Adversary implements AsyncDisposable {
  /** The moves so far. A request has the index of its move in the header `X-Move`. */
  readonly moves: Move[] = [];
  readonly #port: number;
  readonly #random: Random;
  readonly #credential: Credential;
  readonly #open = new Set<Requests>();
  readonly #timers: NodeJS.Timeout[] = [];

  constructor(port: number, random: Random, credential: Credential) {
    this.#port = port;
    this.#random = random;
    this.#credential = credential;
  }

  /** Starts a move, by default a random one, and does not wait for it. */
  play(move = drawMove(this.#random, this.#credential)): void {
    const headers: OutgoingHttpHeaders = { ...move.headers, 'x-move': this.moves.length };
    this.moves.push(move);

    const { body } = move;
    if (body !== undefined && body.length !== 'unknown') {
      const extraBytes = body.length === 'exact' ? 0 : body.length.extraBytes;
      headers['content-length'] = bytesOf(body).length + extraBytes;
    }

    const requests =
      move.protocol === 'HTTP/2' ? this.#openHttp2(move, headers) : this.#openHttp1(move, headers);
    this.#open.add(requests);
    if (body !== undefined) this.#upload(body, requests.streams);
    if (Number.isFinite(move.leavesAfterMs)) {
      this.#timers.push(setTimeout(() => void this.#leave(requests), move.leavesAfterMs));
    }
  }

  /** Plays a move again and again until the adversary leaves. */
  repeat(move: Move, intervalMs: number): void {
    this.#timers.push(setInterval(() => this.play(move), intervalMs));
  }

  /** Ends all requests. The adversary can play again afterwards. */
  async leave(): Promise<void> {
    for (const timer of this.#timers.splice(0)) clearTimeout(timer);
    await Promise.all([...this.#open].map((requests) => this.#leave(requests)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.leave();
  }

  async #leave(requests: Requests): Promise<void> {
    this.#open.delete(requests);
    await requests.leave();
  }

  #connect() {
    const socket = connect({ host: '127.0.0.1', port: this.#port, localAddress: ADDRESS });
    return socket.on('error', ignore);
  }

  #openHttp1(move: Move, headers: OutgoingHttpHeaders): Requests {
    const sockets = Array.from({ length: move.copies }, () => this.#connect());
    const isChunked = move.body?.length === 'unknown';
    const streams = sockets.map((socket) => {
      const stream = request({
        method: move.method,
        path: CHAT_PATH,
        headers: { ...headers, ...(isChunked && { 'transfer-encoding': 'chunked' }) },
        createConnection: () => socket,
      });
      stream.on('error', ignore).on('response', (response) => {
        response.on('error', ignore);
        if (move.readsResponse) response.resume();
      });
      if (move.body === undefined) stream.end();
      else stream.flushHeaders();
      return stream;
    });

    const leave = async (): Promise<void> => {
      for (const socket of sockets) {
        if (move.resets && socket.readyState === 'open') socket.resetAndDestroy();
        else socket.destroy();
      }
    };
    return { streams, leave };
  }

  #openHttp2(move: Move, headers: OutgoingHttpHeaders): Requests {
    const socket = this.#connect();
    const session = connectHttp2(`http://127.0.0.1:${this.#port}`, {
      createConnection: () => socket,
      settings: move.readsResponse ? {} : { initialWindowSize: 0 },
    });
    session.on('error', ignore);
    const fields = { ':method': move.method, ':path': CHAT_PATH, ...headers };
    const streams = Array.from({ length: move.copies }, () => {
      const stream = session.request(fields, { endStream: move.body === undefined });
      return stream.on('error', ignore).resume();
    });

    const leave = async (): Promise<void> => {
      if (move.resets) {
        await nextIteration();
        // Unlike `close`, this resets a stream without completing its body first.
        for (const stream of streams) stream.destroy(new Error('reset'));
      }
      await destroySession(session);
      socket.destroy();
    };
    return { streams, leave };
  }

  #upload(body: PromptBody, streams: readonly Writable[]): void {
    const bytes = bytesOf(body);
    const write = (part: Buffer): void => {
      for (const stream of streams) if (stream.writable) stream.write(part);
    };

    if (body.upload === 'half') write(bytes.subarray(0, bytes.length / 2));
    if (body.upload === 'drip') {
      const space = Buffer.from(' ');
      let left = bytes.length - 1;
      this.#timers.push(setInterval(() => left-- > 0 && write(space), DRIP_INTERVAL_MS));
    }
    if (body.upload === 'all') {
      write(bytes);
      const isComplete = typeof body.length !== 'object';
      if (isComplete) for (const stream of streams) stream.end();
    }
  }
}
