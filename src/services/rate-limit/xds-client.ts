import { Buffer } from 'node:buffer';
import { connect } from 'node:http2';
import type { ReloadReport } from '../../admin/admin-deps.ts';
import { formatAddress } from '../../config/addresses.ts';
import type { XdsSettings } from '../../config/config.ts';
import type { DescriptorConfig, DomainConfig, RateLimit } from '../../config/limit-tree.ts';
import type { Clock } from '../../core/clock.ts';
import { reasonOf } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import { ErrorLog } from '../../core/logger.ts';
import { integerOf, messageField, messagesOf, textField, textOf } from '../../core/protobuf.ts';

const PATH = '/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources';
const TYPE = 'type.googleapis.com/ratelimit.config.ratelimit.v3.RateLimitConfig';
const HEADER = { ':method': 'POST', ':path': PATH, 'content-type': 'application/grpc', te: 'trailers' };
const RETRY_MS = 3_000;

/**
 * Gets limits and their changes from an xDS server, such as Envoy Gateway, until `signal` aborts.
 * @param settings read for each connection, because certificates change @param apply the server gets the errors
 */
export async function runXdsClient(
  settings: () => XdsSettings,
  apply: (domains: readonly DomainConfig[]) => Promise<ReloadReport>,
  { clock, logger, signal }: { readonly clock: Clock; readonly logger: Logger; readonly signal: AbortSignal },
): Promise<void> {
  const errorLog = new ErrorLog(clock, logger);
  /** Of the limits that apply. */
  let version = '';
  while (!signal.aborted) {
    const { server, tls, node } = settings();
    const session = connect(`http${tls ? 's' : ''}://${formatAddress(server)}`, { ...tls });
    // Notices that the machine of the server has lost power.
    session.on('connect', (_, socket) => socket.setKeepAlive(true, 30_000));
    const stream = session.request(HEADER, { signal });
    // The loop below throws their errors.
    for (const source of [session, stream]) source.on('error', () => {});
    /** Accepts the response with this nonce, or rejects it because of its errors. */
    const reply = (nonce: string, errors: readonly string[] = []): void => {
      const error = errors.length > 0 ? messageField(6, textField(2, errors.join('\n'))) : '';
      const names = textField(1, version) + messageField(2, textField(1, node)) + textField(4, TYPE);
      const message = Buffer.from(`\0\0\0\0\0${names}${textField(5, nonce)}${error}`, 'latin1');
      message.writeUInt32BE(message.length - 5, 1);
      stream.write(message);
    };
    reply('');
    let bytes = Buffer.alloc(0);
    let reason = 'the server has ended the stream';
    try {
      for await (const chunk of stream) {
        bytes = Buffer.concat([bytes, chunk]);
        // Each message has a prefix of 5 bytes, which ends with its length.
        while (bytes.length >= 5 && bytes.length >= 5 + bytes.readUInt32BE(1)) {
          const end = 5 + bytes.readUInt32BE(1);
          const response = bytes.subarray(5, end);
          bytes = bytes.subarray(end);
          const resources = messagesOf(response, 2).flatMap((resource) => messagesOf(resource, 2));
          const { errors } = await apply(resources.map(readDomain));
          if (errors === undefined) version = textOf(response, 1);
          reply(textOf(response, 5), errors);
        }
      }
    } catch (error) {
      // A malformed message causes a RangeError.
      if (!(error instanceof RangeError)) errorLog.reportIfBug('xDS client', error);
      reason = reasonOf(error);
    }
    const fields = { server: formatAddress(server), reason };
    if (!signal.aborted) logger.warn(fields, 'no connection to the xDS server');
    session.destroy();
    await new Promise<void>((resolve) => void clock.after(RETRY_MS, resolve));
  }
}

// The messages of ratelimit/config/ratelimit/v3/rls_conf.proto.

function readDomain(config: Buffer): DomainConfig {
  return { domain: textOf(config, 2), descriptors: messagesOf(config, 3).map(readDescriptor) };
}

function readDescriptor(descriptor: Buffer): DescriptorConfig {
  return {
    ...{ key: textOf(descriptor, 1), value: textOf(descriptor, 2), limit: messagesOf(descriptor, 3).map(readLimit)[0] },
    descriptors: messagesOf(descriptor, 4).map(readDescriptor),
    ...{ shadow: integerOf(descriptor, 5) > 0, quota: integerOf(descriptor, 7) > 0 },
    ...{ detailedMetric: integerOf(descriptor, 6) > 0, valueToMetric: false, shareThreshold: false },
  };
}

function readLimit(limit: Buffer): RateLimit {
  return {
    ...{ units: integerOf(limit, 2), unit: integerOf(limit, 1), multiplier: 1, isUnlimited: integerOf(limit, 3) > 0 },
    ...{ name: textOf(limit, 4), replaces: messagesOf(limit, 5).map((replaced) => textOf(replaced, 1)) },
  };
}
