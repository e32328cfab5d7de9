/** What a sample can contain, and the public interfaces through which it is written and checked. */
import assert from 'node:assert/strict';
import type { RequestOptions } from '../clients/http.ts';
import { request } from '../clients/http.ts';
import type { Gateway } from '../instances/gateway-process.ts';
import type { Redis } from '../servers/redis.ts';

const MINUTE_MS = 60_000;

/** Each sample is written at this time, a Thursday, whatever the real date is. */
export const WRITTEN_AT = Date.parse('2026-06-25T12:00:00Z');
/** The time of {@link Content.check}. */
export const SOON = WRITTEN_AT + 30 * MINUTE_MS;
/** The time of {@link Content.checkNextMonth}. */
export const NEXT_MONTH = Date.parse('2026-07-02T12:00:00Z');

/** One kind of stored data. It shares no limit and no API key with another content. */
export interface Content {
  /** Samples list their contents by this name, so it never changes. */
  readonly name: string;
  /** Each limit gets a route for `/NAME` and `/NAME/*`. */
  readonly limits?: Readonly<Record<string, object>>;
  write(sluice: Client, deployment: Deployment): Promise<void>;
  /** Asserts that an instance knows what `write` has stored. It may change the data. */
  check(sluice: Client): Promise<void>;
  checkNextMonth?(sluice: Client): Promise<void>;
}

/** Lets a content cause a loss, a crash or a restart while it is written. */
export interface Deployment {
  /** Is undefined if the sample is in a `data` directory. */
  readonly redis: Redis | undefined;
  /** Stops the instance gracefully. */
  stop(): Promise<void>;
  /** Kills the instance. */
  crash(): Promise<void>;
  /** Starts the next instance, and waits until it is ready. It writes the remaining contents. */
  start(): Promise<Client>;
}

/** Talks to an instance of any version. */
export class Client {
  readonly #instance: Pick<Gateway, 'port' | 'adminPort'>;

  constructor(instance: Pick<Gateway, 'port' | 'adminPort'>) {
    this.#instance = instance;
  }

  /** Sends a request, with an API key unless that is empty, and returns its status. */
  async send(path: string, apiKey: string, options: SendOptions = {}): Promise<number> {
    const headers = { ...(apiKey && { 'x-api-key': apiKey }), ...options.headers };
    return (await request({ ...options, port: this.#instance.port, path, headers })).status;
  }

  /** Sends `count` requests, all of which must be allowed. */
  async spend(path: string, apiKey: string, count: number, options?: SendOptions): Promise<void> {
    for (let sent = 1; sent <= count; sent++) {
      assert.equal(await this.send(path, apiKey, options), 200, `request ${sent} to ${path}`);
    }
  }

  /** Asserts that exactly `count` more requests are allowed, and uses them up. */
  async assertLeft(path: string, apiKey: string, count: number, options?: SendOptions) {
    await this.spend(path, apiKey, count, options);
    assert.equal(await this.send(path, apiKey, options), 429, `request ${count + 1} to ${path}`);
  }

  /** Calls the admin API, and returns its JSON. Rejects unless the call succeeds. */
  async admin<Result>(method: string, path: string, body?: object): Promise<Result> {
    const content = body && {
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    };
    const reply = await request({ port: this.#instance.adminPort, method, path, ...content });
    assert.ok(reply.status < 300, `${method} ${path}: ${reply.status} ${reply.body}`);
    return reply.json() as Result;
  }

  /** Asserts that the response to a GET has these fields. Later versions may add others. */
  async assertShows(path: string, fields: object): Promise<void> {
    assert.partialDeepStrictEqual(await this.admin('GET', path), fields);
  }
}

export interface SendOptions extends Pick<RequestOptions, 'method' | 'body'> {
  readonly headers?: Readonly<Record<string, string>>;
}
