/**
 * Keeps a blocked address from causing expensive work.
 *
 * A block is usually found in step 4, after the request has been normalized and routed. For a
 * crafted URL or cookie, these steps take many milliseconds, so a few hundred blocked addresses
 * could delay all requests by seconds. The address of a large request is therefore checked first.
 * If it is blocked, only the start of the target is read, which nearly always finds the same route,
 * and no credential is read.
 */
import type { Caller } from '../customers/callers.ts';
import { refusedCaller } from '../customers/callers.ts';
import type { ClientRequest } from '../http/http-message.ts';
import type { ReceivedRequest } from '../request/normalized-request.ts';
import { MAX_UNCHECKED_LENGTH } from '../request/path-complexity.ts';
import type { RoutingSnapshot } from './routing-snapshot.ts';

/** Header fields with up to this many characters in all are cheap, whatever they contain. */
const MAX_CHEAP_FIELDS_LENGTH = 1_024;
/** Matches what a cut has left of an escape. */
const PARTIAL_ESCAPE = /%.?$/;

/** Returns the refused caller if the address is blocked, or else `undefined`. */
export function blockedCallerOf(clientIp: string, snapshot: RoutingSnapshot): Caller | undefined {
  const block = snapshot.blockOfAddress(clientIp);
  return block && refusedCaller(block);
}

/** Whether reading the request could be expensive, so that its address is checked first. */
export function isLarge({ target, head }: ClientRequest): boolean {
  if (target.length > MAX_UNCHECKED_LENGTH) return true;

  let length = 0;
  // An iterator would allocate for each field of each request.
  for (let i = 0; i < head.raw.length; i++) length += head.raw[i]?.length ?? 0;
  return length > MAX_CHEAP_FIELDS_LENGTH;
}

/** Returns the request with only as much of its target as is cheap to read. */
export function shortened(received: ClientRequest): ReceivedRequest {
  const { method, target, version, head, framing } = received;
  if (target.length <= MAX_UNCHECKED_LENGTH) return received;

  const start = target.slice(0, MAX_UNCHECKED_LENGTH).replace(PARTIAL_ESCAPE, '');
  return { method, target: start, version, head, framing };
}
