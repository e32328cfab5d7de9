/** A steady load through a load balancer that checks every response to its last byte. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { Agent, request } from 'undici';

const PIECES = 8;
const PIECE_EVERY_MS = 40;
const STREAMED = Array.from({ length: PIECES }, (_, i) => `piece ${i}\n`).join('');
const POSTED = Buffer.from(Array.from({ length: 3_000 }, (_, i) => `line ${i}\n`).join(''));

/**
 * The paths to request in round-robin order, and their complete responses. Denials have a body of
 * their own.
 */
const UNLIMITED: readonly Kind[] = [
  { path: '/free/echo', key: 'x', response: POSTED.toString(), body: POSTED },
  { path: '/free/stream', key: 'x', response: STREAMED },
];
const KINDS: readonly Kind[] = [
  { path: '/exact', key: 'early', response: 'ok' },
  { path: '/meshed', key: 'early', response: 'ok' },
  ...UNLIMITED,
  { path: '/exact', key: 'late', response: 'ok' },
  { path: '/meshed', key: 'late', response: 'ok' },
  ...UNLIMITED,
];

interface Kind {
  readonly path: string;
  readonly key: string;
  readonly response: string;
  readonly body?: Buffer;
}

interface Seen {
  readonly path: string;
  readonly key: string;
  readonly at: number;
  readonly status: number;
}

const HELD = '/free/held/';

/** The upstream of all instances. `/free/held/NAME` responds when it is released. */
export class Service {
  readonly #held = new Map<string, () => void>();

  holds(name: string): boolean {
    return this.#held.has(name);
  }

  release(name: string): void {
    this.#held.get(name)?.();
    this.#held.delete(name);
  }

  readonly handle = async (message: IncomingMessage, response: ServerResponse): Promise<void> => {
    const { url = '' } = message;
    if (url.startsWith(HELD)) {
      await new Promise<void>((resolve) => this.#held.set(url.slice(HELD.length), resolve));
      response.end('held');
      return;
    }
    switch (url) {
      case '/free/echo':
        response.end(await buffer(message));
        return;
      case '/free/stream':
        for (let i = 0; i < PIECES; i++) {
          response.write(`piece ${i}\n`);
          await sleep(PIECE_EVERY_MS);
        }
        response.end();
        return;
      default:
        response.end('ok');
    }
  };
}

export class RollingLoad {
  readonly #url: string;
  readonly #agent = new Agent({ connections: 64, pipelining: 1 });
  readonly #running = new Set<Promise<void>>();
  readonly seen: Seen[] = [];
  /** A description of the failure; empty if there was none. */
  readonly failures: string[] = [];
  #timer: NodeJS.Timeout | undefined;
  #offered = 0;

  constructor(url: string) {
    this.#url = url;
  }

  /** Sends this number of requests per second from now on, however long the responses take. */
  start(perSecond: number): void {
    const began = performance.now();
    this.#timer = setInterval(() => {
      const due = ((performance.now() - began) / 1_000) * perSecond;
      // After a stall, the overdue requests follow, but not all at once.
      for (let burst = 0; this.#offered < due && burst < 5; burst++) {
        const kind = KINDS[this.#offered++ % KINDS.length];
        if (kind === undefined) return;
        const running: Promise<void> = this.#ask(kind).finally(() => this.#running.delete(running));
        this.#running.add(running);
      }
    }, 5);
  }

  /** Stops sending, and waits for the requests in progress. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    while (this.#running.size > 0) await Promise.all(this.#running);
  }

  async close(): Promise<void> {
    await this.stop();
    await this.#agent.close();
  }

  async ask(path: string, key: string): Promise<void> {
    await this.#ask({ path, key, response: 'ok' });
  }

  /** A request to the instance NAME that the upstream holds until it is released. */
  async hold(name: string): Promise<void> {
    await this.#ask({ path: HELD + name, key: 'x', response: 'held' }, { 'x-server': name });
  }

  countAllowed(path: string, key: string): number {
    return this.seen.filter((each) => each.status === 200 && each.path === path && each.key === key)
      .length;
  }

  async #ask(kind: Kind, more: Readonly<Record<string, string>> = {}): Promise<void> {
    const { path, key, response, body } = kind;
    const at = performance.now();
    try {
      const headers = { 'x-api-key': key, ...more };
      const options =
        body === undefined ? ({ method: 'GET' } as const) : ({ method: 'POST', body } as const);
      const reply = await request(this.#url + path, {
        dispatcher: this.#agent,
        headers,
        ...options,
      });
      const text = await reply.body.text();
      this.seen.push({ path, key, at, status: reply.statusCode });
      if (reply.statusCode === 200 && text !== response)
        this.failures.push(`${path}: incomplete response: ${text}`);
      if (reply.statusCode !== 200 && reply.statusCode !== 429) {
        this.failures.push(`${path}: ${reply.statusCode} ${text.slice(0, 200)}`);
      }
    } catch (error) {
      this.failures.push(
        `${path}: ${error instanceof Error ? `${error.name} ${error.message}` : String(error)}`,
      );
    }
  }
}
