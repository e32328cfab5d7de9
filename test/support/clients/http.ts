/** An HTTP/1.1 client that sends and returns messages unmodified. */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import { PATIENCE_MS } from '../time/patience.ts';

/** Header or trailer fields as received, with their order and spelling. */
export type Fields = readonly (readonly [name: string, value: string])[];

export interface Head {
  readonly status: number;
  readonly reason: string;
  readonly fields: Fields;
  /** All values of the field joined with ', '; undefined if absent. Case-insensitive. */
  header(name: string): string | undefined;
}

export interface Reply extends Head {
  readonly body: Buffer;
  readonly trailers: Fields;
  /** False if the connection ended within the body. */
  readonly complete: boolean;
  /** Earlier 1xx responses. */
  readonly interim: readonly Head[];
  text(): string;
  json(): unknown;
}

export interface RequestOptions {
  readonly port: number;
  /** Default GET. */
  readonly method?: string;
  /** The request target, sent unchanged. Default `/`. */
  readonly path?: string;
  /** Sent in order. `Host` and, with a body, `Content-Length` are added if missing. */
  readonly headers?: Readonly<Record<string, string>> | Fields;
  readonly body?: string | Buffer;
}

/** Sends one request on a new connection and reads the whole response. */
export async function request(options: RequestOptions): Promise<Reply> {
  await using connection = await HttpConnection.open(options.port);
  const method = options.method ?? 'GET';
  connection.write(
    formatRequest({ ...options, headers: [...toFields(options.headers), ['Connection', 'close']] }),
  );
  return await connection.readReply(method);
}

/** The bytes of one request. */
export function formatRequest(options: RequestOptions): Buffer {
  const fields = [...toFields(options.headers)];
  const has = (field: string): boolean => fields.some(([name]) => name.toLowerCase() === field);
  if (!has('host')) fields.unshift(['Host', `127.0.0.1:${options.port}`]);
  const body = Buffer.from(options.body ?? '');
  if (options.body !== undefined && !has('content-length') && !has('transfer-encoding')) {
    fields.push(['Content-Length', String(body.length)]);
  }
  const lines = [
    `${options.method ?? 'GET'} ${options.path ?? '/'} HTTP/1.1`,
    ...fields.map(([n, v]) => `${n}: ${v}`),
  ];
  return Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), body]);
}

/**
 * A connection to 127.0.0.1 that parses responses one after another, and rejects invalid ones. To
 * look at the received bytes instead, use `RawClient`.
 */
export class HttpConnection implements AsyncDisposable {
  readonly socket: Socket;
  readonly #readTimeoutMs: number;
  #buffer: Buffer = Buffer.alloc(0);
  #ended = false;
  #error: Error | undefined;
  #wake: () => void = () => undefined;

  private constructor(socket: Socket, readTimeoutMs: number) {
    this.socket = socket;
    this.#readTimeoutMs = readTimeoutMs;
    socket.on('data', (piece: Buffer) => {
      this.#buffer = this.#buffer.length === 0 ? piece : Buffer.concat([this.#buffer, piece]);
      this.#wake();
    });
    const finish = (error?: Error): void => {
      this.#ended = true;
      this.#error ??= error;
      this.#wake();
    };
    socket.on('end', () => finish());
    socket.on('close', () => finish());
    socket.on('error', finish);
  }

  /** @param readTimeoutMs a read rejects if no data arrives for this time */
  static async open(port: number, readTimeoutMs = PATIENCE_MS): Promise<HttpConnection> {
    const socket = connect({ port, host: '127.0.0.1', noDelay: true, allowHalfOpen: true });
    await once(socket, 'connect');
    return new HttpConnection(socket, readTimeoutMs);
  }

  /** Connects from another loopback address, which Linux has without any setup. */
  static async openFrom(localAddress: string, port: number): Promise<HttpConnection> {
    const socket = connect({ port, host: '127.0.0.1', localAddress, noDelay: true });
    await once(socket, 'connect');
    return new HttpConnection(socket, PATIENCE_MS);
  }

  /** True after the server has closed or reset the connection. */
  get ended(): boolean {
    return this.#ended;
  }

  /** The error of the connection, such as ECONNRESET; undefined after a clean end. */
  get error(): Error | undefined {
    return this.#error;
  }

  write(bytes: string | Buffer): void {
    this.socket.write(typeof bytes === 'string' ? Buffer.from(bytes, 'latin1') : bytes);
  }

  /** Half-closes the connection and keeps reading. */
  halfClose(): void {
    this.socket.end();
  }

  /** All data until the end of the connection. */
  async readToEnd(): Promise<Buffer> {
    while (await this.#more());
    return this.#take(this.#buffer.length);
  }

  /** The data received so far, at least one byte; undefined at the end. */
  async readSome(): Promise<Buffer | undefined> {
    if (this.#buffer.length === 0) await this.#more();
    return this.#buffer.length === 0 ? undefined : this.#take(this.#buffer.length);
  }

  /** Status line and fields of the next response, 1xx or final. */
  async readHead(): Promise<Head> {
    const block = await this.#readUntil('\r\n\r\n');
    if (block === undefined) {
      throw new Error(
        `the connection ended within a response header (${this.#error?.message ?? 'clean end'})`,
      );
    }
    const [start = '', ...lines] = block.split('\r\n');
    const match = /^HTTP\/1\.[01] (\d{3}) ?(.*)$/.exec(start);
    if (match === null) throw new Error(`not a status line: ${JSON.stringify(start)}`);
    return head(Number(match[1]), match[2] ?? '', parseFields(lines));
  }

  /**
   * The next final response with its body.
   *
   * @param method the method of the request, because responses to HEAD have no body
   */
  async readReply(method = 'GET'): Promise<Reply> {
    const interim: Head[] = [];
    let last = await this.readHead();
    while (last.status < 200 && last.status !== 101) {
      interim.push(last);
      last = await this.readHead();
    }
    const body = await this.#readBody(last, method);
    return {
      ...last,
      ...body,
      interim,
      text: () => body.body.toString('utf8'),
      json: (): unknown => JSON.parse(body.body.toString('utf8')),
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.socket.closed) return;
    const closed = once(this.socket, 'close');
    this.socket.destroy();
    await closed;
  }

  async #readBody(
    reply: Head,
    method: string,
  ): Promise<{ body: Buffer; trailers: Fields; complete: boolean }> {
    const { status } = reply;
    if (method === 'HEAD' || status < 200 || status === 204 || status === 304) {
      return { body: Buffer.alloc(0), trailers: [], complete: true };
    }
    if (/(^|,)\s*chunked\s*$/i.test(reply.header('transfer-encoding') ?? ''))
      return await this.#readChunks();
    const length = reply.header('content-length');
    if (length === undefined) {
      return { body: await this.readToEnd(), trailers: [], complete: this.#error === undefined };
    }
    while (this.#buffer.length < Number(length) && (await this.#more()));
    const body = this.#take(Math.min(this.#buffer.length, Number(length)));
    return { body, trailers: [], complete: body.length === Number(length) };
  }

  async #readChunks(): Promise<{ body: Buffer; trailers: Fields; complete: boolean }> {
    const pieces: Buffer[] = [];
    const incomplete = (): { body: Buffer; trailers: Fields; complete: boolean } => {
      return { body: Buffer.concat(pieces), trailers: [], complete: false };
    };
    for (;;) {
      const line = await this.#readUntil('\r\n');
      if (line === undefined) return incomplete();
      const size = Number.parseInt(line, 16);
      if (!/^[0-9a-f]+\s*(;|$)/i.test(line))
        throw new Error(`not a chunk size: ${JSON.stringify(line)}`);
      if (size === 0) break;
      while (this.#buffer.length < size + 2 && (await this.#more()));
      if (this.#buffer.length < size + 2) {
        pieces.push(this.#take(Math.min(size, this.#buffer.length)));
        return incomplete();
      }
      pieces.push(this.#take(size));
      if (this.#take(2).toString('latin1') !== '\r\n')
        throw new Error('a chunk does not end with CRLF');
    }
    const lines: string[] = [];
    for (;;) {
      const line = await this.#readUntil('\r\n');
      if (line === undefined) return incomplete();
      if (line === '')
        return { body: Buffer.concat(pieces), trailers: parseFields(lines), complete: true };
      lines.push(line);
    }
  }

  async #readUntil(mark: string): Promise<string | undefined> {
    for (;;) {
      const at = this.#buffer.indexOf(mark, 0, 'latin1');
      if (at >= 0) return this.#take(at + mark.length).toString('latin1', 0, at);
      if (!(await this.#more())) return undefined;
    }
  }

  /** Waits for more data. Resolves with false at the end of the connection. */
  async #more(): Promise<boolean> {
    if (this.#ended) return false;
    const before = this.#buffer.length;
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve, reject) => {
      this.#wake = resolve;
      timer = setTimeout(
        () => reject(new Error(`no data received for ${this.#readTimeoutMs} ms`)),
        this.#readTimeoutMs,
      );
    }).finally(() => clearTimeout(timer));
    return this.#buffer.length > before;
  }

  #take(count: number): Buffer {
    const taken = this.#buffer.subarray(0, count);
    this.#buffer = this.#buffer.subarray(count);
    return taken;
  }
}

function head(status: number, reason: string, fields: Fields): Head {
  return {
    status,
    reason,
    fields,
    header: (field) => {
      const values = fields
        .filter(([name]) => name.toLowerCase() === field.toLowerCase())
        .map(([, value]) => value);
      return values.length === 0 ? undefined : values.join(', ');
    },
  };
}

function parseFields(lines: readonly string[]): Fields {
  return lines
    .filter((line) => line !== '')
    .map((line) => {
      const colon = line.indexOf(':');
      if (colon < 1) throw new Error(`not a field line: ${JSON.stringify(line)}`);
      return [line.slice(0, colon), line.slice(colon + 1).trim()] as const;
    });
}

function toFields(headers: RequestOptions['headers']): Fields {
  if (headers === undefined) return [];
  return isFields(headers) ? headers : Object.entries(headers);
}

function isFields(headers: Readonly<Record<string, string>> | Fields): headers is Fields {
  return Array.isArray(headers);
}
