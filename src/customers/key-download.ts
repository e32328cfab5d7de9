/**
 * Downloads the key set of an issuer of JWTs.
 *
 * `fetch` cannot do this: if a name has several IP addresses, it gives each address but the last
 * only 250 ms to accept the connection, which is too short for a distant issuer. Its only setting
 * for this time applies to the whole process, which may be an application that uses the library.
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { get as getHttp } from 'node:http';
import { get as getHttps } from 'node:https';
import { getDefaultAutoSelectFamilyAttemptTimeout } from 'node:net';
import type { Readable, Transform } from 'node:stream';
import { pipeline } from 'node:stream';
import { createBrotliDecompress, createUnzip } from 'node:zlib';
import type { Clock } from '../base/clock.ts';
import { withoutCredentials } from '../base/text/without-credentials.ts';
import { formatSize } from '../base/units.ts';

const DOWNLOAD_TIMEOUT_MS = 2_000;
/** Node.js alternates between IPv6 and IPv4, so each family gets half of the time. */
const TIMEOUT_PER_ADDRESS_MS = DOWNLOAD_TIMEOUT_MS / 2;
/** The largest decompressed key set. Most issuers have a few keys, of about 2 kB each. */
const MAX_RESPONSE_BYTES = 1024 * 1024;

const HEADERS = {
  accept: 'application/json, application/jwk-set+json',
  'accept-encoding': 'gzip',
  'user-agent': 'sluice',
  // Downloads are rare, and the server may close an idle connection just as the next one starts.
  connection: 'close',
};

/** An object store sends a file in the encoding in which it was uploaded, whatever is accepted. */
const DECOMPRESSORS = new Map<string | undefined, () => Transform>([
  ['gzip', createUnzip],
  ['deflate', createUnzip],
  ['br', createBrotliDecompress],
]);

/**
 * Requests the keys, and returns the body of the response.
 *
 * @throws Error unless the status is 200, if the body is too large, or after two seconds
 */
export async function downloadKeys(url: string, clock: Clock): Promise<string> {
  const download = new AbortController();
  const { signal } = download;
  const timeout = clock.after(DOWNLOAD_TIMEOUT_MS, () => download.abort());
  try {
    const response = await requestKeys(new URL(url), signal);
    if (response.statusCode !== 200) throw new Error(describeStatus(response));
    return await boundedText(decompressed(response));
  } catch (error) {
    throw signal.aborted ? new Error(`timeout after ${DOWNLOAD_TIMEOUT_MS} ms`) : error;
  } finally {
    timeout.cancel();
    // This closes the connection if the body has not been read to its end.
    download.abort();
  }
}

/** Uses the global agents of Node.js, which follow `NODE_USE_ENV_PROXY`. */
async function requestKeys(url: URL, signal: AbortSignal): Promise<IncomingMessage> {
  const options = {
    headers: HEADERS,
    signal,
    autoSelectFamilyAttemptTimeout: Math.max(
      TIMEOUT_PER_ADDRESS_MS,
      getDefaultAutoSelectFamilyAttemptTimeout(),
    ),
  };
  const request = url.protocol === 'https:' ? getHttps(url, options) : getHttp(url, options);
  // After the header has arrived, the body reports the errors of the connection.
  request.on('error', () => {});
  const [response] = await once(request, 'response', { signal });
  return response;
}

function describeStatus({
  statusCode: status = 0,
  headers: { location },
}: IncomingMessage): string {
  const isRedirect = status >= 300 && status < 400 && location !== undefined;
  if (!isRedirect) return `status ${status} instead of 200`;

  return (
    `status ${status}, a redirect to ${withoutCredentials(location)}; Sluice does not ` +
    'follow redirects, so set jwks to the final URL'
  );
}

function decompressed(response: IncomingMessage): Readable {
  const createDecompressor = DECOMPRESSORS.get(response.headers['content-encoding']?.toLowerCase());
  // The reader of the returned stream gets the errors of both streams.
  return createDecompressor ? pipeline(response, createDecompressor(), () => {}) : response;
}

/** Reads a body, and cancels its download as soon as it is too large. */
async function boundedText(body: AsyncIterable<Uint8Array>): Promise<string> {
  const pieces: Uint8Array[] = [];
  let bytes = 0;
  for await (const piece of body) {
    bytes += piece.length;
    if (bytes > MAX_RESPONSE_BYTES) {
      const size = formatSize(MAX_RESPONSE_BYTES);
      throw new Error(
        `the response is larger than ${size}; check that jwks is the URL of a key set`,
      );
    }
    pieces.push(piece);
  }
  return new TextDecoder().decode(Buffer.concat(pieces));
}
