/**
 * Writes the response of an upstream to the client. `forwarding.ts` sends the request, decides
 * whether a response is relayed and when it is over, and handles all failures.
 */
import type { Buffer } from 'node:buffer';
import { fieldValue, without } from '../../base/network/flat-fields.ts';
import { CONTINUE, SWITCHING_PROTOCOLS, TOO_MANY_REQUESTS } from '../../base/network/statuses.ts';
import { runGuarded } from '../../http/guard.ts';
import type { ClientResponse } from '../../http/http-message.ts';
import { forwardableTrailers } from '../../http/http-syntax.ts';
import type { Meter, Passed, ThrottledBody } from '../../limiter/deciding/request-decision.ts';
import { isPreflight } from '../../limiter/demands/preflight.ts';
import type { Transfer } from '../../overload/transfer.ts';
import { SMALL_BODY_BYTES } from '../../overload/transfer.ts';
import type { Downstream } from '../downstream.ts';
import type { Route } from '../router.ts';
import { ABOUT_BODY, changedFields } from './header-changes.ts';
import { ForwardedResponseHead, informationFields, switchingFields } from './proxy-headers.ts';
import { withRelativeLocation } from './relative-location.ts';

/** With these statuses, Location names what the client requests next. */
const LOCATION_STATUSES: ReadonlySet<number> = new Set([201, 202, 300, 301, 302, 303, 307, 308]);

const ABOUT_WITHHELD_BODY = new Set([...ABOUT_BODY, 'content-encoding']);

/** Values of the Via field in responses, by the HTTP version of the upstream. */
const VIA = {
  '1.1': '1.1 sluice',
  '2': '2 sluice',
};
/** Informational responses are dropped while more than this waits for the client. */
const MAX_UNSENT_BYTES = 262_144;

/** What a relay needs from the side that faces the server. */
export interface ResponseSource {
  /** Stops reading the response, because the client is slow. */
  pauseResponse(): void;
  /** Continues to read the response, unless forwarding has ended during the pause. */
  resumeResponse(): void;
  /** Returns a new transfer that reads from the server, unless the call is gone. */
  startDownload(): Transfer | undefined;
  /** Returns the server's origin if a Location with this origin should become relative. */
  originToHide(): string | undefined;
}

/**
 * Relays one final response to the client: its header, its body with backpressure, and its
 * trailers. It also shows the response to the limits that charge for it or follow a 429.
 *
 * A relay has no phases. `Forwarding` calls `begin`, and then `write` and `flush` while it is
 * `streaming`. It always calls `release` at the end. For a complete response, `end` follows that
 * call, and `endMeter` precedes it if there is a meter. `Forwarding` catches the relay's bugs.
 */
export class ResponseRelay {
  readonly #source: ResponseSource;
  readonly #downstream: Downstream;
  readonly #response: ClientResponse;
  readonly #route: Route;
  readonly #decision: Passed;
  /** Follows the response if limits charge for it. It may change the body. */
  readonly #meter: Meter | undefined;
  /**
   * Whether the body of the response is dropped. Preflights pass bans, and an application that
   * ignores the method would answer them with the page. See also {@link answerHead}.
   */
  #withholdsBody: boolean;
  /** Whether the header is held back until the response is complete. */
  #holdsHeader = false;
  /** It is only set while the body of a 429 passes, under a limit with `follow`. */
  #throttledBody: ThrottledBody | undefined = undefined;
  /** Whether the response has a Content-Length. It is only set under a limit with `fair`. */
  #hasKnownLength = false;
  /** Counts the response body once it has turned out to be large. */
  #download: Transfer | undefined = undefined;
  /** Whether the response is paused until the client has read what was written. */
  isClientSlow = false;
  /** The bytes of the body that were written to the client. */
  bytesOut = 0;

  constructor(
    source: ResponseSource,
    downstream: Downstream,
    route: Route,
    decision: Passed,
    meter: Meter | undefined,
  ) {
    this.#source = source;
    this.#downstream = downstream;
    this.#response = downstream.response;
    this.#route = route;
    this.#decision = decision;
    this.#meter = meter;
    this.#withholdsBody = isPreflight(downstream.request);
  }

  /** Whether Sluice makes the body wait for other transfers. */
  get isDelayed(): boolean {
    return this.#download?.isWaiting === true;
  }

  /**
   * Makes the response to a GET answer the client's HEAD, so that only the meter sees the body.
   * Call it before `begin`. The header waits for the end of the body, because a client that has the
   * header may disconnect. The header of a stream does not wait, because a stream may never end.
   */
  answerHead(isStream: boolean): void {
    this.#withholdsBody = true;
    this.#holdsHeader = !isStream;
  }

  /** Begins the response. Its header is held back until the body is sent. */
  begin(status: number, fields: readonly string[], isFromHttp2: boolean): void {
    this.#hasKnownLength =
      this.#decision.fairHold !== undefined && fieldValue(fields, 'content-length') !== undefined;
    this.#meter?.begin(status, fields);
    const isThrottled = status === TOO_MANY_REQUESTS;
    if (isThrottled) this.#throttledBody = this.#decision.upstreamThrottled?.(fields);
    // The fields of the limiter would promise quota that the upstream has just refused.
    const limitFields = isThrottled ? [] : this.#decision.headers;
    this.#response.begin(
      new ForwardedResponseHead(
        status,
        this.#fieldsForClient(status, this.#downstream.requestId?.inResponse(fields) ?? fields),
        limitFields,
        VIA[isFromHttp2 ? '2' : '1.1'],
        this.#route.responseHeaders,
      ),
    );
  }

  /** Adapts Location, and removes the fields that describe a body that has changed. */
  #fieldsForClient(status: number, received: readonly string[]): readonly string[] {
    const origin = LOCATION_STATUSES.has(status) ? this.#source.originToHide() : undefined;
    const fields =
      origin === undefined
        ? received
        : withRelativeLocation(received, origin, this.#downstream.request.authority);
    // The response to HEAD describes the body that it lacks.
    if (this.#withholdsBody && this.#downstream.request.method !== 'HEAD')
      return without(fields, ABOUT_WITHHELD_BODY);
    return this.#meter?.body === undefined ? fields : without(fields, ABOUT_BODY);
  }

  /** Passes on a part of the body, and pauses the server while the client is slow. */
  write(chunk: Buffer): void {
    // A body that is withheld never adds to `bytesOut`, but reading it takes time, too.
    if (this.#withholdsBody || this.bytesOut + chunk.length > SMALL_BODY_BYTES)
      this.#countDownload(chunk.length);
    this.#throttledBody?.write(chunk);
    const bytes = this.#meter === undefined ? chunk : this.#meter.data(chunk);
    if (this.#withholdsBody) return;

    this.bytesOut += bytes.length;
    if (bytes.length > 0 && !this.#response.data(bytes)) this.#awaitClient();
  }

  /** Lets a large response share a budget with the other transfers. */
  #countDownload(bytes: number): void {
    this.#download ??= this.#source.startDownload();
    this.#download?.onRead(bytes);
  }

  /** Sends what has been written so far, and pauses the server while the client is slow. */
  flush(): void {
    if (!this.#holdsHeader && !this.#response.flush()) this.#awaitClient();
  }

  /** Pauses the server until the client has read what was written. */
  #awaitClient(): void {
    if (this.isClientSlow) return;
    this.isClientSlow = true;
    // A server that knows the length has usually done its work. Without a length, it may still be
    // working, and a client could evade `max` by not reading.
    if (this.#hasKnownLength) this.#decision.fairHold?.release();
    this.#source.pauseResponse();
    this.#response.drained(() => {
      this.isClientSlow = false;
      this.#source.resumeResponse();
    });
  }

  /** Tells the meter that the body is complete, and writes what the meter has held back. */
  endMeter(): void {
    const rest = this.#meter?.end();
    if (rest === undefined) return;
    this.bytesOut += rest.length;
    this.#response.data(rest);
  }

  /** Stops following the body, whether it is complete or not. */
  release(): void {
    this.#download?.end();
    this.#throttledBody?.end();
    this.#throttledBody = undefined;
  }

  /** Completes the response. */
  end(trailers: readonly string[]): void {
    this.#response.end(
      trailers.length === 0
        ? trailers
        : forwardableTrailers(trailers, this.#route.responseHeaders?.names),
    );
  }
}

/**
 * Passes on an informational response, such as 103 Early Hints, if the client can take it. It never
 * throws.
 */
export function relayInformation(
  { client, received, response }: Downstream,
  status: number,
  fields: readonly string[],
): void {
  // Sluice sends 100 Continue itself.
  if (
    status === CONTINUE ||
    status === SWITCHING_PROTOCOLS ||
    received.version === '1.0' ||
    response.started
  )
    return;
  if (client.socket.writableLength > MAX_UNSENT_BYTES) return;
  // A part of the header may have been written, so the client cannot get a 500 after a bug.
  runGuarded(client, () => response.writeInformation(status, informationFields(fields)));
}

/** Passes on the 101 with which a server has accepted an upgrade. */
export function relayUpgrade(
  { requestId, response }: Downstream,
  route: Route,
  decision: Passed,
  fields: readonly string[],
): void {
  const withId = requestId?.inResponse(fields) ?? fields;
  const switching = switchingFields(withId, decision.headers, VIA['1.1']);
  response.writeInformation(SWITCHING_PROTOCOLS, changedFields(switching, route.responseHeaders));
}
