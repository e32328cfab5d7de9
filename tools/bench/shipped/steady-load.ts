/**
 * Sends 1,000 requests per second at random times, whether or not the server responds.
 *
 * wrk sends a request only after the previous response of its connection, so it omits many of the
 * requests that a stall would delay. Here, a request that finds all connections busy waits for a
 * connection, and the wait is part of its latency. The lateness of the generator's own timer is
 * not. The generator has its own thread and allocates little, to keep its collections short.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { parentPort, Worker, workerData } from 'node:worker_threads';
import {
  FORWARDED_BROWSER_REQUEST,
  formatTemplate,
} from '../../../test/support/inputs/request-shapes.ts';

export const RATE = 1_000;
export const CONNECTIONS = 64;
export const KEYS = 10_000;
/** `load.lua` has the same number. */
const ADDRESSES = 5_000;
/** How long a server that has fallen behind may take to catch up at the end. */
const DRAIN_MS = 60_000;
/** Lets each worker of a server accept some of the connections. */
const CONNECT_PAUSE_MS = 2;

/** The results of all requests, in the order of their start. Each second has `RATE` requests. */
export interface SteadyResult {
  readonly latenciesMs: Float64Array;
  /** How much later than planned each request started. */
  readonly lagsMs: Float64Array;
  /** Requests without a response, or with a status other than 200. */
  readonly errors: number;
  readonly reconnects: number;
}

/** Runs the load in a thread, and calls `onStart` when all connections are open. */
export async function runSteadyLoad(
  origin: string,
  seconds: number,
  onStart: () => void,
): Promise<SteadyResult> {
  await using thread = new Worker(import.meta.filename, { workerData: { origin, seconds } });
  await once(thread, 'message');
  onStart();
  const [result] = await once(thread, 'message');
  return result;
}

interface Client {
  readonly socket: Socket;
  /** The number of the request that waits for its response. */
  request: number | undefined;
  received: string;
}

class SteadyLoad {
  readonly #url: URL;
  readonly #requests: readonly Buffer[];
  readonly #plannedMs: Float64Array;
  readonly #startedAt: Float64Array;
  readonly #latenciesMs: Float64Array;
  /** Connections are used in rotation, so that none reaches an idle timeout. */
  readonly #idle: Client[] = [];
  #started = 0;
  #sent = 0;
  #finished = 0;
  #errors = 0;
  #reconnects = 0;

  constructor(origin: string, seconds: number) {
    this.#url = new URL(origin);
    this.#requests = formatRequests(this.#url.host);
    this.#plannedMs = new Float64Array(seconds * RATE)
      .map((_, i) => (Math.floor(i / RATE) + Math.random()) * 1_000)
      .sort();
    this.#startedAt = new Float64Array(seconds * RATE);
    this.#latenciesMs = new Float64Array(seconds * RATE);
  }

  async open(): Promise<void> {
    for (let i = 0; i < CONNECTIONS; i++) {
      await once(this.#connect(), 'connect');
      await sleep(CONNECT_PAUSE_MS);
    }
  }

  async run(): Promise<SteadyResult> {
    const start = performance.now();
    const deadlineMs = Number(this.#plannedMs.at(-1)) + DRAIN_MS;
    const done = Promise.withResolvers<void>();
    const timer = setInterval(() => {
      const now = performance.now();
      while ((this.#plannedMs[this.#started] ?? Number.POSITIVE_INFINITY) <= now - start) {
        this.#startedAt[this.#started++] = now;
      }
      this.#send();
      const missing = this.#plannedMs.length - this.#finished;
      if (missing === 0) done.resolve();
      else if (now - start > deadlineMs) done.reject(new Error(`${missing} responses are missing`));
    }, 1);
    await done.promise.finally(() => clearInterval(timer));
    return {
      latenciesMs: this.#latenciesMs,
      lagsMs: this.#startedAt.map((at, i) => at - start - Number(this.#plannedMs[i])),
      errors: this.#errors,
      reconnects: this.#reconnects,
    };
  }

  /** A connection gets requests only when it is open. If it cannot be opened, the thread fails. */
  #connect(): Socket {
    const buffer = Buffer.alloc(4_096);
    const callback = (length: number): boolean => {
      this.#receive(client, buffer.toString('latin1', 0, length));
      return true;
    };
    const { hostname: host, port } = this.#url;
    const socket = connect({
      host,
      port: Number(port),
      noDelay: true,
      onread: { buffer, callback },
    });
    const client: Client = { socket, request: undefined, received: '' };
    return socket.once('connect', () => {
      socket.on('error', () => undefined).once('close', () => this.#replace(client));
      this.#idle.push(client);
    });
  }

  #replace(client: Client): void {
    if (client.request !== undefined) this.#finish(client, false);
    const position = this.#idle.indexOf(client);
    if (position >= 0) this.#idle.splice(position, 1);
    this.#reconnects++;
    this.#connect();
  }

  #send(): void {
    while (this.#sent < this.#started) {
      const client = this.#idle.shift();
      if (client === undefined) return;
      client.request = this.#sent++;
      client.socket.write(this.#requests[client.request % KEYS] ?? assert.fail());
    }
  }

  #receive(client: Client, chunk: string): void {
    client.received += chunk;
    const response = client.received;
    if (!isComplete(response)) return;

    this.#finish(client, response.startsWith('HTTP/1.1 200'));
    if (/\nconnection: close/i.test(response)) client.socket.destroy();
    else this.#idle.push(client);
    this.#send();
  }

  #finish(client: Client, isOk: boolean): void {
    const request = client.request ?? assert.fail('a response has no request');
    this.#latenciesMs[request] = performance.now() - Number(this.#startedAt[request]);
    this.#finished++;
    if (!isOk) this.#errors++;
    client.request = undefined;
    client.received = '';
  }
}

function isComplete(response: string): boolean {
  const headerLength = response.indexOf('\r\n\r\n');
  if (headerLength < 0) return false;
  const bodyLength = /\ncontent-length: (\d+)/i.exec(response)?.[1];
  if (bodyLength === undefined) return response.endsWith('\r\n0\r\n\r\n');
  return response.length >= headerLength + '\r\n\r\n'.length + Number(bodyLength);
}

/** Returns the requests that `load.lua` sends at full load. */
function formatRequests(host: string): Buffer[] {
  const template = formatTemplate(FORWARDED_BROWSER_REQUEST, host);
  return Array.from({ length: KEYS }, (_, key) => {
    const address = key % ADDRESSES;
    const request = template
      .replace('{path}', '/?{client}')
      .replaceAll('{client}', `client-${key}`)
      .replace('{address}', `198.18.${Math.floor(address / 256)}.${address % 256}`);
    return Buffer.from(request);
  });
}

if (parentPort !== null) {
  const load = new SteadyLoad(workerData.origin, workerData.seconds);
  await load.open();
  parentPort.postMessage('started');
  parentPort.postMessage(await load.run());
}
