/**
 * Gets limits from an xDS server, such as Envoy Gateway, with the "state of the world" variant of
 * the protocol: each response has all limits, and the client accepts or rejects it as a whole
 * (envoyproxy.io/docs/envoy/latest/api-docs/xds_protocol).
 */

import { Buffer } from 'node:buffer';
import type { ClientHttp2Stream } from 'node:http2';
import { connect } from 'node:http2';
import type { Socket } from 'node:net';
import { connect as connectTcp } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { Clock } from '../../../base/clock.ts';
import { sleep } from '../../../base/clock.ts';
import { reasonOf } from '../../../base/errors.ts';
import type { ErrorLog, Logger } from '../../../base/logger.ts';
import { formatDuration } from '../../../base/units.ts';
import { formatAddress } from '../../../config/addresses/address.ts';
import { serverNameOf } from '../../../config/addresses/hosts.ts';
import type { XdsSettings } from '../../../config/config.ts';
import type { DiscoveryResponse } from '../protocol/generated/xds_pb.ts';
import { PREFIX_BYTES } from '../protocol/grpc-service.ts';
import type { DomainConfig } from './limit-tree.ts';
import {
  decodeDomains,
  MalformedMessageError,
  readDiscoveryResponse,
  writeDiscoveryRequest,
} from './xds-messages.ts';

const HEADER = {
  ':method': 'POST',
  ':path': '/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources',
  'content-type': 'application/grpc',
  te: 'trailers',
};
/** The pause before the client connects again. */
export const RETRY_MS = 3_000;
/** The time until the server must have sent its HTTP/2 settings. */
const CONNECT_TIMEOUT_MS = 5_000;
/** TCP keep-alive notices that the machine of the server has lost power. */
const KEEP_ALIVE_MS = 30_000;
/** The position of the length in the prefix of a gRPC message. */
const LENGTH_OFFSET = 1;

/** The outcome of applying limits. */
export interface ApplyResult {
  /** Why the limits were rejected, one line each. The server receives these errors. */
  readonly errors?: readonly string[];
}

/** Applies the limits of a response. */
type ApplyLimits = (domains: readonly DomainConfig[]) => Promise<ApplyResult>;

interface XdsClientDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  readonly signal: AbortSignal;
}

/**
 * Applies the limits of the server and their changes until `signal` aborts. Connects again after
 * any failure.
 *
 * @param settings is called for each connection, because certificates change
 */
export async function runXdsClient(
  settings: () => XdsSettings,
  apply: ApplyLimits,
  { clock, logger, errors, signal }: XdsClientDeps,
): Promise<void> {
  const subscription = new Subscription(apply, logger);
  while (!signal.aborted) {
    const { server, tls, node } = settings();
    const socket = openSocket({ server, tls });
    const origin = `${tls ? 'https' : 'http'}://${formatAddress(server)}`;
    const session = connect(origin, { createConnection: () => socket });
    session.on('connect', () => socket.setKeepAlive(true, KEEP_ALIVE_MS));
    const timer = clock.after(CONNECT_TIMEOUT_MS, () => {
      const message = `no connection within ${formatDuration(CONNECT_TIMEOUT_MS)}`;
      session.destroy(Object.assign(new Error(message), { code: 'ETIMEDOUT' }));
    });
    session.once('remoteSettings', () => timer.cancel());
    const stream = session.request(HEADER, { signal });
    // Errors are handled below, because reading from the stream throws them, too.
    for (const source of [socket, session, stream]) source.on('error', () => {});

    let reason = 'the server has ended the stream';
    try {
      await subscription.follow(stream, node);
    } catch (error) {
      if (!(error instanceof MalformedMessageError)) errors.reportIfBug('xDS client', error);
      reason = reasonOf(error);
    }
    timer.cancel();
    session.destroy();
    // The session leaves its socket open if the TLS handshake has stalled or failed.
    socket.destroy();
    if (signal.aborted) return;

    logger.warn({ server: formatAddress(server), reason }, 'no connection to the xDS server');
    await sleep(clock, RETRY_MS);
  }
}

function openSocket({ server: { host, port }, tls }: Pick<XdsSettings, 'server' | 'tls'>): Socket {
  if (tls === undefined) return connectTcp({ host, port });

  const servername = tls.servername ?? serverNameOf(host);
  return connectTls({ ...tls, host, port, servername, ALPNProtocols: ['h2'] });
}

/** Answers the responses of the server, and remembers the accepted version across connections. */
class Subscription {
  readonly #apply: ApplyLimits;
  readonly #logger: Logger;
  #version = '';

  constructor(apply: ApplyLimits, logger: Logger) {
    this.#apply = apply;
    this.#logger = logger;
  }

  /** Subscribes, and accepts or rejects each response until the stream ends. */
  async follow(stream: ClientHttp2Stream, node: string): Promise<void> {
    const send = (nonce: string, errors: readonly string[]): void => {
      const request = writeDiscoveryRequest({ node, version: this.#version, nonce, errors });
      stream.write(withPrefix(request));
    };

    send('', []);
    for await (const message of messagesOf(stream)) {
      const response = readDiscoveryResponse(message);
      const errors = await this.#applyResponse(response);
      if (errors.length === 0) this.#version = response.versionInfo;
      send(response.nonce, errors);
    }
  }

  /** Returns why the limits were rejected, or no errors if they apply now. */
  async #applyResponse(response: DiscoveryResponse): Promise<readonly string[]> {
    try {
      const { errors = [] } = await this.#apply(decodeDomains(response));
      return errors;
    } catch (error) {
      if (!(error instanceof MalformedMessageError)) throw error;

      const fields = { version: response.versionInfo, reason: error.message };
      this.#logger.warn(fields, 'rejected the limits from the xDS server');
      return [error.message];
    }
  }
}

function withPrefix(message: Uint8Array): Buffer {
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.writeUInt32BE(message.length, LENGTH_OFFSET);
  return Buffer.concat([prefix, message]);
}

/** Splits the body of a gRPC stream into its messages, without their prefixes. */
async function* messagesOf(body: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of body) {
    bytes = Buffer.concat([bytes, chunk]);
    while (bytes.length >= PREFIX_BYTES) {
      const end = PREFIX_BYTES + bytes.readUInt32BE(LENGTH_OFFSET);
      if (bytes.length < end) break;

      yield bytes.subarray(PREFIX_BYTES, end);
      bytes = bytes.subarray(end);
    }
  }
}
