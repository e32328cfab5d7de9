/** The behaviors that send without end. Most repeat the smallest unit that a protocol allows. */
import type { Link, TlsVersion } from '../../support/clients/hostile-link.ts';
import type { Bytes } from '../../support/inputs/wire.ts';
import {
  bytes,
  concatTimes,
  FLAG,
  FRAME,
  frameBytes,
  HANDSHAKE,
  MAX_RECORD_BYTES,
  plainRecord,
  RECORD,
} from '../../support/inputs/wire.ts';

/** Returns the next bytes for the TCP socket. `batch` counts the calls for a link, from 0. */
export type Flood = (link: Link, batch: number) => Buffer;

/** Floods by their name. */
export type Floods = Readonly<Record<string, Flood>>;

const RECORDS_PER_BATCH = 8;
const SMALL_RECORDS_PER_BATCH = 100;
const STREAMS_PER_BATCH = 400;

/** Repeats `unit` as often as it fits into `size` bytes. */
function fill(unit: Bytes, size = MAX_RECORD_BYTES): Buffer {
  return Buffer.alloc(size - (size % unit.length), bytes(unit));
}

/** Repeats `unit` on the TCP socket, even if the link is encrypted. */
function raw(unit: Bytes): Flood {
  const block = fill(unit, RECORDS_PER_BATCH * MAX_RECORD_BYTES);
  return () => block;
}

/** Repeats `unit` as application data. */
export function data(unit: Bytes): Flood {
  const block = fill(unit);
  return (link) => concatTimes(RECORDS_PER_BATCH, () => link.data(block));
}

/** Sends the frames that `make` returns for one new stream of HTTP/2 after the other. */
export function streams(make: (stream: number) => Buffer): Flood {
  return (link, batch) => {
    // Stream 1 belongs to the stage.
    const first = 3 + 2 * batch * STREAMS_PER_BATCH;
    return link.data(concatTimes(STREAMS_PER_BATCH, (index) => make(first + 2 * index)));
  };
}

/** Repeats an encrypted record. */
function records(type: number, content: Bytes): Flood {
  const count = content.length === MAX_RECORD_BYTES ? RECORDS_PER_BATCH : SMALL_RECORDS_PER_BATCH;
  return (link) => concatTimes(count, () => link.record(type, content));
}

export const JUNK = raw('x');
export const ENCRYPTED_JUNK = data('x');
export const EMPTY_LINES = data('\r\n');
export const FIELDS = data('a:\r\n');
export const CHUNKS = data('1\r\n \r\n');
export const PINGS = data(frameBytes(FRAME.ping, FLAG.none, 0, '12345678'));

/** The payload of RST_STREAM with the error code CANCEL. */
export const CANCEL = [0, 0, 0, 8];

/** Every type of frame, for a connection whose stream 1 is open. */
export const ALL_FRAMES: Floods = {
  'empty DATA': data(frameBytes(FRAME.data, FLAG.none, 1)),
  PRIORITY: data(frameBytes(FRAME.priority, FLAG.none, 1, [0, 0, 0, 0, 1])),
  RST_STREAM: data(frameBytes(FRAME.reset, FLAG.none, 1, CANCEL)),
  SETTINGS: data(frameBytes(FRAME.settings, FLAG.none, 0)),
  'SETTINGS acks': data(frameBytes(FRAME.settings, FLAG.ack, 0)),
  PING: PINGS,
  'PING acks': data(frameBytes(FRAME.ping, FLAG.ack, 0, '12345678')),
  GOAWAY: data(frameBytes(FRAME.goAway, FLAG.none, 0, [0, 0, 0, 1, 0, 0, 0, 0])),
  WINDOW_UPDATE: data(frameBytes(FRAME.windowUpdate, FLAG.none, 0, [0, 0, 0, 1])),
  'unknown frames': data(frameBytes(FRAME.unknown, FLAG.none, 0)),
};

/** Two alerts of TLS with the level "warning". */
const USER_CANCELED = [1, 90];
const CLOSE_NOTIFY = [1, 0];

const PLAIN_CIPHER_CHANGES = raw(plainRecord(RECORD.changeCipher, [1]));

/** Every type of record that may arrive during a handshake. */
export const PLAIN_RECORDS: Floods = {
  'empty records': raw(plainRecord(RECORD.handshake, [])),
  'records of one byte': raw(plainRecord(RECORD.handshake, [0])),
  'cipher changes': PLAIN_CIPHER_CHANGES,
  'warning alerts': raw(plainRecord(RECORD.alert, USER_CANCELED)),
  'empty HelloRequest': raw(plainRecord(RECORD.handshake, emptyMessages(HANDSHAKE.HelloRequest))),
};

/** Returns every type of record, and every type of handshake message, after a handshake. */
export function allRecords(version: TlsVersion): Floods {
  const floods: Record<string, Flood> = {
    'empty records': records(RECORD.data, ''),
    'records of one byte': records(RECORD.data, '\n'),
    'warning alerts': records(RECORD.alert, USER_CANCELED),
    'junk after close_notify': (link, batch) =>
      batch === 0 ? link.record(RECORD.alert, CLOSE_NOTIFY) : JUNK(link, batch),
  };
  for (const [name, type] of Object.entries(HANDSHAKE)) {
    floods[`empty ${name}`] = records(RECORD.handshake, emptyMessages(type));
  }
  if (version === 'TLSv1.2') {
    return { ...floods, 'cipher changes': records(RECORD.changeCipher, [1]) };
  }
  return {
    ...floods,
    'cipher changes': PLAIN_CIPHER_CHANGES,
    'key updates': (link) => concatTimes(SMALL_RECORDS_PER_BATCH, () => link.keyUpdate()),
  };
}

/** Fills a record with handshake messages that have no content. */
function emptyMessages(type: number): Buffer {
  return fill([type, 0, 0, 0]);
}
