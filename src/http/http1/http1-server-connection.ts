/**
 * Reads the requests of a client's HTTP/1.x connection, and passes them to the gateway.
 *
 * The connection parses a header, lets its `owner` (the gateway) start an exchange, and feeds the
 * body to that exchange, its `user`. It also enforces the timeouts of slow clients, and bounds the
 * input that it buffers.
 */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { UNAUTHORIZED } from '../../base/network/statuses.ts';
import type { Loss } from '../../overload/connection-limits.ts';
import { FRAMING_BYTES_PER_UNIT, headerWork, REQUEST_WORK } from '../../overload/read-scheduler.ts';
import type { TransferSource } from '../../overload/transfer.ts';
import { PARTIAL_HEADER_BYTES, Transfer } from '../../overload/transfer.ts';
import { HEAD_END } from '../characters.ts';
import { ArrivalTimer, LINGER_MS } from '../connections/arrival-timer.ts';
import type {
  CarrierUser,
  ClientConnection,
  ConnectionOwner,
  ConnectionProtocol,
  RequestCarrier,
} from '../connections/client-connection.ts';
import { readDirectly } from '../connections/direct-reads.ts';
import { parseProxyHeader } from '../connections/proxy-protocol.ts';
import { stopReading } from '../connections/stop-reading.ts';
import type { BodySource } from '../http-message.ts';
import { ClientRequest, RequestHead } from '../http-message.ts';
import { listHas } from '../http-syntax.ts';
import { PREFACE } from '../http2/frames.ts';
import type { HttpError } from '../problems/http-errors.ts';
import { HTTP_ERRORS } from '../problems/http-errors.ts';
import { ownConcat, ownCopy, SHARED_READ_BUFFER } from '../read-buffer.ts';
import { BodyDecoder } from './body-decoder.ts';
import type { RequestText } from './http1-parser.ts';
import { parseRequest, requestFraming, startError, startOfMessage } from './http1-parser.ts';
import type { ResponseOwner } from './http1-response.ts';
import { Http1Response } from './http1-response.ts';
import { isSafeOffer } from './upgrade-protocols.ts';

/**
 * Maximum input that is buffered. Beyond it, reading a request body pauses, and pipelining more
 * requests is an error.
 */
const HELD_BYTES = 65_536;
/** Search the first 4 KiB for the end of the header, to avoid decoding a large body. */
const USUAL_HEAD_BYTES = 4_096;
/** This many bytes of an invalid request are searched for its method and target, for the log. */
const LOGGED_BYTES = 1_024;

// The first two bytes of a TLS connection (RFC 8446, 5.1).
const TLS_HANDSHAKE = 22;
const TLS_MAJOR_VERSION = 3;

/**
 * HTTP/1.x on a client connection. It reads one request at a time: the next one after the response
 * to the previous one.
 */
export class Http1ServerConnection
  implements BodySource, ConnectionProtocol, RequestCarrier, ResponseOwner, TransferSource
{
  readonly client: ClientConnection;
  readonly #socket: Socket;
  /** A request was invalid or timed out: no further requests are served. */
  #isBroken = false;
  readonly #owner: ConnectionOwner;
  #user: CarrierUser | undefined = undefined;
  /** A request was read, so the protocol is certain. */
  #hasServed = false;
  /** Received but not yet parsed. */
  #input: Buffer | undefined = undefined;
  /** The request whose body is still being received. */
  #request: ClientRequest | undefined = undefined;
  #body: BodyDecoder | undefined = undefined;
  /** Counts the reads of an incomplete header, of the body, or of input that is ignored. */
  #transfer: Transfer | undefined = undefined;
  /** The response that is still being written. */
  #response: Http1Response | undefined = undefined;
  /** Further input is ignored. */
  #isReadClosed = false;
  /** The last response was complete at this time, and the client may still be sending. */
  #lingersSince: number | undefined = undefined;
  /** The client has ended its input while requests were waiting for a new work budget. */
  #hasEndWaiting = false;
  #reading = false;
  #paused = false;
  readonly #timer: ArrivalTimer;
  readonly #take = (chunk: Buffer): void => this.#request?.data(chunk);
  readonly #endDirectReads: () => void;

  constructor(client: ClientConnection, owner: ConnectionOwner) {
    this.client = client;
    this.#socket = client.socket;
    this.#owner = owner;
    this.#timer = new ArrivalTimer(owner.limits, owner.coarseNow);
    this.#endDirectReads = readDirectly(this.#socket, this.#received);
    this.#socket.on('end', this.#finished);
  }

  readonly #received = (chunk: Buffer): void => {
    if (this.#body !== undefined || this.#isReadClosed) this.#countRead(chunk.length);
    if (this.#isReadClosed) return;

    this.#owner.memory.added(chunk.length);
    this.#input = this.#input === undefined ? chunk : ownConcat([this.#input, chunk]);
    this.#read();
    if (this.#input?.buffer === SHARED_READ_BUFFER.buffer) this.#input = ownCopy(this.#input);
  };

  /**
   * Handles the end of the client's input. What has been written of a response is still sent,
   * unless a normal close would make an incomplete response look complete.
   */
  readonly #finished = (): void => {
    if (this.client.awaitsBudget) this.#hasEndWaiting = true;
    else if (this.#request !== undefined) this.#socket.destroy();
    else if (this.#response === undefined) this.#socket.destroySoon();
    else if (this.#response.isCloseDelimited && !this.#response.ended) this.cutOff();
    else this.#socket.end();
  };

  /** No exchange is running. */
  get idle(): boolean {
    return this.#user === undefined;
  }

  /** After an early response, the connection is in use until the request has fully arrived. */
  get idleSince(): number | undefined {
    const isInUse = this.#request !== undefined || this.#response !== undefined;
    return isInUse ? undefined : this.#timer.idleSince(this.#owner.coarseNow);
  }

  /** Buffered bytes: unparsed input, the request, and the unflushed part of the response. */
  get buffered(): number {
    const { readableLength, writableLength } = this.#socket;
    // The rest of a read keeps all of its buffer.
    return (
      (this.#input?.buffer.byteLength ?? 0) +
      (this.#body?.buffered ?? 0) +
      (this.#user?.buffered ?? 0) +
      readableLength +
      writableLength
    );
  }

  get loss(): Loss | undefined {
    return this.#user?.loss;
  }

  evict(): void {
    const quiet = this.#isBroken || (this.idle && this.#input === undefined);
    if (!quiet) this.#break(HTTP_ERRORS.memory);
    // Without a request, there is nothing to respond to. With unflushed data, an error response
    // would only use more memory.
    if (quiet || this.#socket.writableLength > 0) this.cutOff();
  }

  beginExchange(user: CarrierUser): void {
    this.#user = user;
    this.client.registration.begin();
  }

  endExchange(user: CarrierUser): void {
    if (this.#user !== user) return;
    this.#user = undefined;
    if (!this.client.awaitsBudget) this.client.registration.end();
  }

  /**
   * Closes the connection immediately. A normal close would tell the client that a close-delimited
   * body is complete, so such a connection is reset.
   */
  cutOff(): void {
    if (this.#response?.isCloseDelimited) this.client.reset();
    else this.#socket.destroy();
  }

  /**
   * Closes the connection, unless the client is still sending a body that was answered early.
   * Closing would then cause a reset, so the connection is left to its linger timeout.
   */
  close(): void {
    const awaitsBody = this.#lingersSince !== undefined && this.#body !== undefined;
    if (!awaitsBody) this.#socket.destroySoon();
  }

  #countRead(bytes: number): void {
    const address = this.#request?.proxiedAddress ?? this.client.address;
    this.#transfer ??= new Transfer(this.#owner.readScheduler, address, this);
    this.#transfer.onRead(bytes);
  }

  #endTransfer(): void {
    this.#transfer?.end();
    this.#transfer = undefined;
  }

  get isDelayed(): boolean {
    return this.#transfer?.isWaiting === true;
  }

  stopReading(): () => void {
    const { clock } = this.#owner;
    const since = clock.monotonic();
    const resumeReading = stopReading(this.#socket);
    return () => {
      this.#timer.postpone(clock.monotonic() - since);
      resumeReading();
    };
  }

  closed(): void {
    this.#transfer?.end();
    this.#user?.clientDisconnected();
  }

  /** Parses no more input, and keeps the client from taking a part of a response for the whole. */
  stopAfterBug(): void {
    this.#isReadClosed = true;
    this.#input = undefined;
    this.#response?.destroy();
  }

  /** Ends what has exceeded its time limit. Recorded times may be up to `slackMs` too early. */
  checkTimeouts(now: number, slackMs: number): void {
    if (this.client.awaitsBudget) return;

    const timer = this.#timer;
    if (this.#lingersSince !== undefined) {
      if (now - this.#lingersSince > LINGER_MS + slackMs) this.#close();
    } else if (!timer.arriving) {
      const idle = this.#response === undefined && this.idle;
      if (idle && timer.isIdleTooLong(now, slackMs)) this.#socket.destroy();
    } else if (!this.#isReadClosed && this.#arrivesTooSlowly(now, slackMs)) {
      this.#break(HTTP_ERRORS.requestTimeout);
    }
  }

  /** Whether the current request misses a time limit. Time in a queue is not counted. */
  #arrivesTooSlowly(now: number, slackMs: number): boolean {
    const timer = this.#timer;
    const request = this.#request;
    if (this.isDelayed) return false;
    if (request === undefined) return timer.isLate(now, slackMs, true);

    const isWaiting = this.#user?.isWaiting === true;
    const isRead = request.isFlowing && !isWaiting;
    const hasResponse = this.#response?.started !== false;
    if (timer.isBodySlow(slackMs, this.#socket.bytesRead, isRead, hasResponse)) return true;

    const waitedMs = this.#user?.waitedMs ?? 0;
    return !isWaiting && timer.isLate(now - waitedMs, slackMs, false);
  }

  wake(): void {
    this.#read();
  }

  /**
   * An old connection ends with a response, never while it is idle, because a request may be in
   * transit. It first serves all pipelined requests, and the request that follows a 401, because
   * NTLM answers a challenge on the same connection. A shutdown has no time for either.
   */
  endsAfter(status: number): boolean {
    if (this.#owner.draining) return true;
    return this.#isExpired && status !== UNAUTHORIZED && !this.#hasPipelinedInput();
  }

  get #isExpired(): boolean {
    return this.#owner.coarseNow >= this.client.expiresAt;
  }

  /** Whether input has arrived beyond the end of the current request. */
  #hasPipelinedInput(): boolean {
    const request = this.#request;
    const unreadBytes =
      request === undefined ? 0 : (request.head.contentLength ?? 0) - request.received;
    return (this.#input?.length ?? 0) > unreadBytes;
  }

  responseEnded(response: Http1Response): void {
    if (response !== this.#response) return;
    const { unflushed } = response;
    if (unflushed > 0) this.#owner.memory.added(unflushed);
    const request = this.#request;
    if (response.shouldKeepAlive) {
      request?.discard();
      if (response.unflushed > HELD_BYTES) response.flushed(() => this.#next());
      else this.#next();
    } else if (this.#mayStillSend()) this.#linger();
    else this.#close();
  }

  /** Whether the rest of a body may arrive, or a request from a client that expects no end. */
  #mayStillSend(): boolean {
    if (this.#body !== undefined) return true;
    return !this.#isBroken && (this.#owner.draining || this.#isExpired);
  }

  /** Closes the connection once the response is flushed. */
  #close(): void {
    this.#lingersSince = undefined;
    this.#isReadClosed = true;
    this.#socket.destroySoon();
  }

  /**
   * Ignores what the client still sends, until it closes the connection. Closing it first would
   * cause a TCP reset, which can destroy the response before the client has read it (RFC 9112,
   * 9.6).
   */
  #linger(): void {
    this.#lingersSince = this.#owner.coarseNow;
    this.#isReadClosed = true;
    this.#input = undefined;
    this.#request = undefined;
    this.#socket.end();
    this.#socket.resume();
  }

  /** Continues with the next request after a response has ended. */
  #next(): void {
    this.#response = undefined;
    if (this.#request !== undefined) return;
    this.#timer.idle(this.#owner.coarseNow);
    if (this.#input !== undefined) this.#read();
  }

  /** Processes as much input as possible. Never throws, because requests call it, too. */
  #read(): void {
    if (this.#reading) return;

    this.#reading = true;
    try {
      this.#parseInput();
      this.#reading = false;
      this.#limitInput();
    } catch (error) {
      this.client.onBug(error);
    }
  }

  #parseInput(): void {
    while (this.#input !== undefined && !this.#isReadClosed) {
      if (this.#request !== undefined) {
        if (!this.#readBody(this.#request, this.#input)) return;
      } else if (
        this.#response !== undefined ||
        !this.#checkBudget() ||
        !this.#readHead(this.#input)
      )
        return;
    }
  }

  /** Returns whether input may be parsed now. If not, reading continues with a new work budget. */
  #checkBudget(): boolean {
    const { client } = this;
    if (client.awaitsBudget) return false;
    if (!this.#owner.readScheduler.mustWait(client.address)) return true;

    this.#awaitBudget();
    return false;
  }

  #awaitBudget(): void {
    this.client.awaitBudget(this.#owner, (waitedMs) => {
      this.#timer.postpone(waitedMs);
      this.#read();
      if (this.#hasEndWaiting) this.#finished();
    });
  }

  /**
   * Bounds the unparsed input: pauses the body of a request and requests that wait for a new work
   * budget, or rejects pipelined requests.
   *
   * Input that arrives after the response has ended is paused, not rejected as pipelining: the
   * client may have read the whole response before Node.js reports it as flushed. A disconnect is
   * still detected during this pause, because it makes the pending write fail.
   */
  #limitInput(): void {
    const heldBytes = this.#input?.length ?? 0;
    const awaitsResponse = this.#response?.ended === false && this.#request === undefined;
    if (heldBytes > HELD_BYTES && awaitsResponse && !this.#isReadClosed) {
      // Pausing is not an option: without reading, a disconnect of the client cannot be detected.
      this.#owner.telemetry.connectionClosed('pipelining');
      this.#break(HTTP_ERRORS.pipelining);
    }

    const canPause = this.#request !== undefined || this.#response?.ended === true;
    const isFull = heldBytes >= HELD_BYTES && canPause;
    const pause = !this.#isReadClosed && (isFull || this.client.awaitsBudget);
    if (pause === this.#paused) return;
    this.#paused = pause;
    if (pause) this.#socket.pause();
    else this.#socket.resume();
  }

  /** Begins to serve the next request if its header is complete. Returns whether it was. */
  #readHead(bytes: Buffer): boolean {
    const { maxHeadBytes } = this.#owner.limits;
    let text = bytes.toString('latin1', 0, Math.min(bytes.length, USUAL_HEAD_BYTES));
    let start = startOfMessage(text);
    let end = text.indexOf(HEAD_END, start);
    if (end === -1 && bytes.length > USUAL_HEAD_BYTES) {
      text = bytes.toString('latin1', 0, Math.min(bytes.length, maxHeadBytes + HEAD_END.length));
      start = startOfMessage(text);
      end = text.indexOf(HEAD_END, start);
    }

    if (end === -1) {
      this.#countRead(PARTIAL_HEADER_BYTES);
      if (bytes.length >= maxHeadBytes) this.#break(HTTP_ERRORS.headersTooLarge);
      else {
        const error = startError(text, start);
        if (error !== undefined) this.#notHttp1(bytes, error);
        else if (!this.#timer.arriving && start < text.length)
          this.#timer.start(this.#owner.coarseNow);
      }
      return false;
    }
    if (end - start > maxHeadBytes) {
      this.#break(HTTP_ERRORS.headersTooLarge);
      return false;
    }

    if (this.#transfer !== undefined) this.#endTransfer();
    const parsed = parseRequest(text, start, end);
    if ('status' in parsed) {
      this.#notHttp1(bytes, parsed);
      return false;
    }

    const bodyAt = end + HEAD_END.length;
    this.#input = bytes.length === bodyAt ? undefined : bytes.subarray(bodyAt);
    this.#owner.readScheduler.charge(
      this.client.address,
      REQUEST_WORK + headerWork(bodyAt, parsed.target),
    );
    this.#begin(parsed);
    return true;
  }

  /** A connection can also start with HTTP/2, without an upgrade (RFC 9113, 3.3). */
  #notHttp1(bytes: Buffer, error: HttpError): void {
    const isHttp2 =
      !this.#hasServed && PREFACE.startsWith(bytes.toString('latin1', 0, PREFACE.length));
    if (!isHttp2) {
      this.#break((this.#hasServed ? undefined : otherProtocolError(bytes)) ?? error);
      return;
    }
    this.#isReadClosed = true;
    this.#endTransfer();
    this.#endDirectReads();
    this.#socket.off('end', this.#finished);
    // The socket keeps this object in memory for as long as it is open.
    this.#input = undefined;
    // The HTTP/2 connection decides by itself when to pause.
    if (this.#paused) this.#socket.resume();
    this.#paused = false;
    this.#owner.startHttp2(this.client, ownCopy(bytes));
  }

  #begin({ method, target, version, fields }: RequestText): void {
    assert(this.#body === undefined, 'a request begins within the body of another');
    this.#hasServed = true;

    const head = new RequestHead(fields);
    const framing = requestFraming(head, version);
    const request = new ClientRequest(this, method, target, version, head, framing);

    // If the end of this request is ambiguous, so is the start of the next.
    const isFramed = framing !== 'malformed' && framing !== 'unsupported';
    const isReusable = isFramed && !this.client.registration.isOverLimit && !mayUpgrade(request);
    const keep = isReusable && allowsKeepAlive(request);
    const response = new Http1Response(this.#socket, request, this.#owner, keep, this);
    this.#response = response;

    if (request.complete) this.#arrived(request);
    else {
      if (!this.#timer.arriving) this.#timer.start(this.#owner.coarseNow);
      this.#request = request;
      this.#body = new BodyDecoder(framing, head.contentLength);
    }
    this.#owner.serve(this, request, response);
  }

  /** Passes on the body if its consumer accepts data. Returns whether to continue reading. */
  #readBody(request: ClientRequest, bytes: Buffer): boolean {
    const body = this.#body;
    assert(body !== undefined, 'an incomplete request has no decoder');
    if (!request.isFlowing) return false;
    if (request.framing === 'chunked' && !this.#checkBudget()) return false;

    // The consumer may close the connection.
    this.#input = undefined;
    const receivedBefore = request.received;
    const used = body.decode(bytes, this.#take);
    const framingBytes = (used === -1 ? bytes.length : used) - (request.received - receivedBefore);
    if (framingBytes > 0)
      this.#owner.readScheduler.charge(this.client.address, framingBytes / FRAMING_BYTES_PER_UNIT);

    if (used === -1) {
      this.#break(HTTP_ERRORS.malformed);
      return false;
    }
    if (used < bytes.length) this.#input = bytes.subarray(used);
    if (body.done && this.#request === request) this.#bodyEnded(request, body.trailers);
    return true;
  }

  #bodyEnded(request: ClientRequest, trailers: readonly string[]): void {
    this.#request = undefined;
    this.#body = undefined;
    this.#endTransfer();
    this.#arrived(request);
    request.ended(trailers);
  }

  /** The request is complete. For an upgrade, the tunnel gets the connection. */
  #arrived(request: ClientRequest): void {
    this.#timer.arriving = false;
    if (this.#response === undefined) this.#timer.idle(this.#owner.coarseNow);
    else if (!this.#response.shouldKeepAlive) this.#isReadClosed = true;

    // The connection of a request that may upgrade is never kept alive.
    if (this.#response === undefined || this.#response.shouldKeepAlive) return;
    if (!mayUpgrade(request)) return;

    request.upgrade = { socket: this.#socket, head: ownCopy(this.#input ?? Buffer.alloc(0)) };
    this.#input = undefined;
    this.#paused = false;
    this.#endDirectReads();
    this.#socket.off('end', this.#finished);
    this.#socket.pause();
  }

  /** Stops reading for good, and responds with the error if that is still possible. */
  #break(error: HttpError): void {
    const start = this.#input?.toString('latin1', 0, LOGGED_BYTES);
    this.#isReadClosed = true;
    if (this.#response !== undefined) this.#response.shouldKeepAlive = false;
    this.#isBroken = true;
    const hasResponded = this.#request !== undefined && this.#response === undefined;
    this.#input = undefined;
    this.#request = undefined;

    const user = this.#user;
    const reported =
      this.client.registration.isOverLimit && user === undefined ? HTTP_ERRORS.connections : error;
    if (user !== undefined) user.requestFailed(error);
    else if (hasResponded) this.#socket.destroySoon();
    else this.client.reject(reported, this.#owner, start);
  }
}

/** Whether the client allows another request on the connection. */
function allowsKeepAlive({ head: { connection }, version }: ClientRequest): boolean {
  if (connection === '' || connection === 'keep-alive')
    return version === '1.1' || connection !== '';
  return !listHas(connection, 'close') && (version === '1.1' || listHas(connection, 'keep-alive'));
}

/**
 * Whether the Upgrade field of a request is forwarded. RFC 9110 allows ignoring it, and Sluice does
 * so in two cases:
 *
 * - The request has a body. uvicorn and aiohttp read the body of an upgrade as further requests,
 *   which no limit would see.
 * - The field is malformed, or names HTTP or TLS. Such a request is not refused, because Apache
 *   HttpClient 5.4 sends `Upgrade: TLS/1.2` with ordinary requests.
 */
function mayUpgrade({ head, version }: ClientRequest): boolean {
  const { upgrade, connection, transferEncoding, contentLength = 0 } = head;
  if (upgrade === undefined || version !== '1.1') return false;
  if (transferEncoding !== undefined || contentLength !== 0) return false;
  return listHas(connection, 'upgrade') && isSafeOffer(upgrade);
}

/** Explains a connection that starts with TLS or a PROXY header. */
function otherProtocolError(bytes: Buffer): HttpError | undefined {
  if (bytes[0] === TLS_HANDSHAKE && bytes[1] === TLS_MAJOR_VERSION)
    return HTTP_ERRORS.unexpectedTls;
  return parseProxyHeader(bytes) === 'invalid' ? undefined : HTTP_ERRORS.untrustedProxyHeader;
}
