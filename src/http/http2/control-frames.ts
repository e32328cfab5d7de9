/**
 * Checks the form of the HTTP/2 frames that control a connection (RFC 9113, 6.3 to 6.8). These
 * checks need no state of the connection. Each returns the violation, or `undefined` if the frame
 * is valid.
 */
import type { Buffer } from 'node:buffer';
import {
  CONNECTION_ID,
  ERROR,
  GOAWAY_BYTES,
  MAX_FRAME_BYTES,
  MAX_WINDOW,
  PING_BYTES,
  PRIORITY_BYTES,
  readUint31,
  SETTING,
  SETTING_BYTES,
} from './frames.ts';

/** A reason to close the connection, as sent in the GOAWAY frame. */
export interface Violation {
  /** One of the codes in `ERROR`. */
  readonly error: number;
  readonly reason: string;
}

/** The length of a frame has 24 bits. */
const MAX_ANNOUNCED_FRAME_BYTES = 2 ** 24 - 1;

/** Checks a SETTINGS frame, except for its values. An acknowledgment has no payload. */
export function checkSettings(id: number, payload: Buffer, isAck: boolean): Violation | undefined {
  if (id !== CONNECTION_ID) return protocolError('a SETTINGS frame on a stream');

  const hasValidSize = isAck ? payload.length === 0 : payload.length % SETTING_BYTES === 0;
  return hasValidSize ? undefined : wrongSize('a SETTINGS frame');
}

/** Checks the value of one setting. Unknown settings are valid. */
export function checkSetting(setting: number, value: number): Violation | undefined {
  if (setting === SETTING.initialWindowSize && value > MAX_WINDOW) {
    return { error: ERROR.flowControl, reason: 'a window above 2^31 - 1' };
  }

  const isInvalidPush = setting === SETTING.enablePush && value > 1;
  const isInvalidFrameSize =
    setting === SETTING.maxFrameSize &&
    (value < MAX_FRAME_BYTES || value > MAX_ANNOUNCED_FRAME_BYTES);
  return isInvalidPush || isInvalidFrameSize ? protocolError('an invalid setting') : undefined;
}

/** Checks a PING frame. */
export function checkPing(id: number, payload: Buffer): Violation | undefined {
  if (id !== CONNECTION_ID) return protocolError('a PING frame on a stream');
  return payload.length === PING_BYTES ? undefined : wrongSize('a PING frame');
}

/** Checks a PRIORITY frame, although priorities are obsolete (RFC 9113, 5.3). */
export function checkPriority(id: number, payload: Buffer): Violation | undefined {
  if (id === CONNECTION_ID) return protocolError('a PRIORITY frame without a stream');
  if (payload.length !== PRIORITY_BYTES) return wrongSize('a PRIORITY frame');
  if (readUint31(payload, 0) === id) return protocolError('a stream that depends on itself');
  return undefined;
}

/** Checks a GOAWAY frame, which may end with a text of any length. */
export function checkGoaway(id: number, payload: Buffer): Violation | undefined {
  if (id !== CONNECTION_ID) return protocolError('a GOAWAY frame on a stream');
  return payload.length >= GOAWAY_BYTES ? undefined : wrongSize('a GOAWAY frame');
}

function protocolError(reason: string): Violation {
  return { error: ERROR.protocol, reason };
}

function wrongSize(frame: string): Violation {
  return { error: ERROR.frameSize, reason: `${frame} of the wrong size` };
}
