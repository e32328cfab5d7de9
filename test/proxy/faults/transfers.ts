/** Draws honest transfers, and plays both of their ends: the client and the application. */
import type { Readable, Writable } from 'node:stream';
import type { Random } from '../../../src/base/random.ts';
import type { Body } from './bodies.ts';
import { MAX_BODY_BYTES, MAX_OFFSET, receive, writeBody } from './bodies.ts';
import type { RouteName } from './fixture.ts';
import type { Accepted } from './upstream.ts';

export const REQUESTS = ['download', 'upload', 'event stream', 'both directions'] as const;
/** In a half-closed tunnel, one side ends its direction before the other side begins to send. */
export const TUNNELS = ['tunnel', 'half-closed by client', 'half-closed by application'] as const;
export type Kind = (typeof REQUESTS)[number] | (typeof TUNNELS)[number];

export interface Transfer {
  readonly kind: Kind;
  readonly route: RouteName;
  readonly upload: Body;
  readonly download: Body;
}

/** The client's side of a transfer. */
export interface Opened {
  readonly output: Writable;
  /** Rejects unless the request gets a successful response. */
  readonly input: Promise<Readable>;
}

const EMPTY: Body = {
  offset: 0,
  size: 0,
  hasLength: true,
  writes: 1,
  isSenderSlow: false,
  isReaderSlow: false,
};
/** The sizes of TLS records, HTTP/2 frames and windows, and of the buffers of Sluice. */
const BOUNDARIES = [1, 16_384, 65_536, 262_144, 1024 ** 2];

export function isTunnel(kind: Kind): boolean {
  return TUNNELS.some((tunnel) => tunnel === kind);
}

export function drawTransfer(random: Random, kind: Kind): Transfer {
  // An upstream with HTTP/2 cannot accept a tunnel.
  const route = pick<RouteName>(random, isTunnel(kind) ? ['http1'] : ['http1', 'http2', 'roomy']);
  const upload = drawBody(random);
  const download = drawBody(random);
  if (kind === 'download') return { kind, route, upload: EMPTY, download };
  if (kind === 'upload') return { kind, route, upload, download: { ...EMPTY, size: 2 } };
  // With a length, the last byte would complete the response while the client is still sending.
  const openEnded = { ...download, hasLength: false };
  return { kind, route, upload: kind === 'event stream' ? EMPTY : upload, download: openEnded };
}

/**
 * Draws a download, and an upload that follows it immediately. The upload can reach Sluice before
 * Node.js has reported the last write of the download as complete, and is still not pipelined.
 */
export function drawDownloadAndUpload(random: Random): Transfer[] {
  const body = (size: number) => ({ ...EMPTY, offset: random.below(MAX_OFFSET), size });
  const page = { ...body(70_000), hasLength: false };
  return [
    { kind: 'download', route: 'http1', upload: EMPTY, download: page },
    { kind: 'upload', route: 'http1', upload: body(200_000), download: body(2) },
  ];
}

function drawBody(random: Random): Body {
  const nearBoundary = pick(random, BOUNDARIES) + pick(random, [-1, 0, 1]);
  // Each order of magnitude is equally likely.
  const anySize = Math.floor(MAX_BODY_BYTES ** random.next());
  return {
    offset: random.below(MAX_OFFSET),
    size: pick(random, [nearBoundary, anySize, anySize, random.below(1024 ** 2)]),
    hasLength: random.below(2) === 0,
    writes: pick(random, [1, 1, 3, 30]),
    isSenderSlow: random.below(4) === 0,
    isReaderSlow: random.below(3) === 0,
  };
}

export function pick<Item>(random: Random, items: readonly Item[]): Item {
  return items[random.below(items.length)] as Item;
}

export async function playClient(transfer: Transfer, { input, output }: Opened): Promise<void> {
  const { kind, upload, download } = transfer;
  const downloaded = input.then((readable) => receive(readable, download));
  const sendUpload = async (): Promise<void> => {
    if (kind === 'half-closed by application') await downloaded;
    await writeBody(output, upload);
    if (kind === 'tunnel') await downloaded;
    output.end();
  };
  await Promise.all([downloaded, sendUpload()]);
}

export async function playApplication(transfer: Transfer, accepted: Accepted): Promise<void> {
  const { kind, upload, download } = transfer;
  const { input, output, response } = accepted;
  if (download.hasLength) response?.setHeader('Content-Length', download.size);
  if (kind === 'event stream') response?.setHeader('Content-Type', 'text/event-stream');

  const lastByte = Promise.withResolvers<void>();
  const uploaded = receive(input, upload, lastByte.resolve);
  const sendDownload = async (): Promise<void> => {
    if (kind === 'upload' || kind === 'half-closed by client') await uploaded;
    await writeBody(output, download);
    if (kind === 'tunnel') await lastByte.promise;
    if (kind === 'both directions') await uploaded;
    output.end();
  };
  await Promise.all([uploaded, sendDownload()]);
}
