/**
 * The cells of the second table, in which one address repeats a misbehavior on many connections.
 * They come from the matrix in `sockets.ts`, so a new listener, stage or flood appears here, too.
 */

import type { Link } from '../../support/clients/hostile-link.ts';
import { bytes, FLAG, FRAME, frameBytes, staticHeaderBlock } from '../../support/inputs/wire.ts';
import { Sender } from './flood-target.ts';
import type { Flood } from './floods.ts';
import { JUNK, streams } from './floods.ts';
import type { Cell, SocketRow } from './sockets.ts';
import { FLOOD_CELLS } from './sockets.ts';
import type { Stage } from './stages.ts';
import { afterProxyHeader, encrypted, H2_PREFACE, WHOLE_MESSAGE } from './stages.ts';

export interface ExhaustionCell extends Cell {
  /** Misbehaves on a link that has reached the stage, and that reads nothing more. */
  readonly misbehave: (link: Link) => void;
  /** If true, a connection that sends nothing precedes each connection that enters the stage. */
  readonly hasDecoys?: boolean;
}

/** Each connection sends this much of a flood, which is more than the largest record of TLS. */
const DOSE_BYTES = 20_000;

function sendDose(flood: Flood): ExhaustionCell['misbehave'] {
  return (link) => link.tcp.write(new Sender(link, flood).take(DOSE_BYTES).subarray(0, DOSE_BYTES));
}

/**
 * Returns a stage of HTTP/2 in which the client has got the header of a response, but accepts no
 * body. A single connection does no harm in this way, so the matrix has no such stage.
 */
function closedWindow(response: string, path: string): Stage {
  const noInitialWindow = [0, 4, 0, 0, 0, 0];
  const request = (stream: number): Buffer =>
    frameBytes(FRAME.headers, WHOLE_MESSAGE, stream, staticHeaderBlock('GET', path));
  const start = bytes(
    H2_PREFACE,
    frameBytes(FRAME.settings, FLAG.none, 0, noInitialWindow),
    request(1),
  );
  return {
    name: `h2 with a closed window for ${response}`,
    steps: [
      (link) => link.say(start),
      (link) => link.expect([FRAME.headers, FLAG.endHeaders, 0, 0, 0, 1]),
    ],
    floods: { requests: streams(request) },
  };
}

const CLOSED_WINDOWS = [
  closedWindow('a refusal', '/%'),
  closedWindow('a response of Sluice', '/large'),
  closedWindow('a download', '/endless'),
];

/** Returns the cells of a stage for a client that reads nothing. */
function cellsOf(socket: SocketRow, stage: Stage): ExhaustionCell[] {
  const cell = (behavior: string, misbehave: ExhaustionCell['misbehave']): ExhaustionCell => {
    return { name: `${socket.name} / ${stage.name} / ${behavior}`, socket, stage, misbehave };
  };
  const floods = { junk: JUNK, ...stage.floods };
  return [
    cell('silence', () => {}),
    { ...cell('silence between decoys', () => {}), hasDecoys: true },
    cell('half-close', (link) => link.tcp.end()),
    ...Object.entries(floods).map(([behavior, flood]) => cell(behavior, sendDose(flood))),
  ];
}

/**
 * Whether clients with an IP address connect to a socket, and share `server.maxConnections` with
 * visitors. The listeners for administrators and peers have limits of their own.
 */
function competesWithVisitors({ name, mayStall }: SocketRow): boolean {
  const isOutgoing = mayStall === true;
  const hasOwnLimits = name === 'admin' || name.startsWith('peers');
  return !isOutgoing && !hasOwnLimits && !name.includes('Unix');
}

/** In these stages, the rate limit service waits for the rest of a request. */
const UNFINISHED_CALL =
  /in (a body|an ignored body|a chunk extension|trailers)|GOAWAY of the client/;

/**
 * Like a trusted proxy, a caller of the rate limit service has no connection limit of its own, so
 * its unfinished requests can take all connections. The documentation states this limitation.
 */
function isKnownLimitation({ socket, stage }: Cell): boolean {
  return socket.name.startsWith('envoy') && UNFINISHED_CALL.test(stage.name);
}

const ADDITIONAL_STAGES: Readonly<Record<string, readonly Stage[]>> = {
  proxy: CLOSED_WINDOWS,
  'proxy with TLS': encrypted('TLSv1.3', CLOSED_WINDOWS),
  'proxy with PROXY': afterProxyHeader(CLOSED_WINDOWS),
};

const SOCKETS = [...new Set(FLOOD_CELLS.map(({ socket }) => socket))].filter(competesWithVisitors);

export const EXHAUSTION_CELLS: readonly ExhaustionCell[] = SOCKETS.flatMap((socket) =>
  [...socket.stages, ...(ADDITIONAL_STAGES[socket.name] ?? [])].flatMap((stage) =>
    cellsOf(socket, stage),
  ),
).filter((cell) => !isKnownLimitation(cell));
