/** The frames of an HTTP/2 client that downloads one response without parsing it. */

const HEADERS = 1;
const SETTINGS = 4;
const WINDOW_UPDATE = 8;
const ACK = 1;
const END_STREAM_AND_HEADERS = 5;
const INITIAL_WINDOW_SIZE = 4;
const STREAM = 1;
/** Half the maximum leaves room for credit that is granted for the headers of frames. */
const WINDOW_BYTES = 2 ** 30;

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

function frame(type: number, flags: number, stream: number, payload: Buffer): Buffer {
  const length = uint32(payload.length).subarray(1);
  return Buffer.concat([length, Buffer.of(type, flags), uint32(stream), payload]);
}

function literalField(name: string, value: string): Buffer {
  const parts = [Buffer.of(0, name.length), Buffer.from(name)];
  return Buffer.concat([...parts, Buffer.of(value.length), Buffer.from(value)]);
}

/** Returns all that a client sends to request `path` on a new connection. */
export function formatDownload(path: string): Buffer {
  const fields = { ':method': 'GET', ':scheme': 'http', ':authority': 'localhost', ':path': path };
  const block = Object.entries(fields).map(([name, value]) => literalField(name, value));
  const window = uint32(WINDOW_BYTES);
  return Buffer.concat([
    Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'),
    frame(SETTINGS, 0, 0, Buffer.concat([Buffer.of(0, INITIAL_WINDOW_SIZE), window])),
    frame(WINDOW_UPDATE, 0, 0, window),
    frame(HEADERS, END_STREAM_AND_HEADERS, STREAM, Buffer.concat(block)),
  ]);
}

/** Acknowledges the settings of the server. */
export const SETTINGS_ACK = frame(SETTINGS, ACK, 0, Buffer.alloc(0));

/** Returns the frames that let the server send this many additional bytes. */
export function formatCredit(bytes: number): Buffer {
  return Buffer.concat([0, STREAM].map((stream) => frame(WINDOW_UPDATE, 0, stream, uint32(bytes))));
}
