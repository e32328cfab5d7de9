/** The keys that encrypt TLS session tickets, with which clients resume their sessions. */
import type { Buffer } from 'node:buffer';
import { randomBytes } from 'node:crypto';

/** The size that Node.js requires. */
const TICKET_KEY_BYTES = 48;

/**
 * How often an instance replaces its keys. Whoever obtains the keys can decrypt the recorded
 * TLS 1.2 sessions whose tickets they have encrypted. Node.js holds only one set of keys, so each
 * rotation costs every client a full handshake, and rotations are therefore rare.
 */
export const TICKET_KEY_ROTATION_MS = 12 * 60 * 60 * 1_000;

/** Returns random keys, which reveal nothing about earlier or later keys. */
export function createTicketKeys(): Buffer {
  return randomBytes(TICKET_KEY_BYTES);
}
