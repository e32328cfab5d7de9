/**
 * Reads what Linux knows about the TCP connections of this network namespace. Node.js offers
 * neither `TCP_INFO` nor `TCP_USER_TIMEOUT`, so `/proc` is the only source.
 */
import { Buffer } from 'node:buffer';
import { closeSync, openSync, readSync } from 'node:fs';
import type { Socket } from 'node:net';
import { endianness } from 'node:os';
import ipaddr from 'ipaddr.js';
import type { Steps } from '../steps.ts';

/** The state of an open connection in the kernel. */
export interface TcpState {
  /** The bytes that were written, and that the remote host has not acknowledged. */
  readonly unacknowledgedBytes: number;
  /** The retransmissions since the last acknowledgment. A full window causes none. */
  readonly retransmissions: number;
  /** The time between the last retransmission and the next, which doubles with each. */
  readonly retransmissionTimeoutMs: number;
  /** The probes of TCP keep-alive, or of a full window, since the last answer. */
  readonly unansweredProbes: number;
}

/** Identifies a connection in the notation of the table. */
export interface TcpId {
  readonly file: string;
  /** The remote address and port. */
  readonly remote: string;
  /** The local port, followed by `remote`. */
  readonly connection: string;
}

/** The kernel returns one page for each read, which has about 27 connections. */
const READ_BYTES = 4_096;
/** The table counts times in hundredths of a second. */
const MS_PER_TICK = 10;
/**
 * Matches the columns from the local port to the retransmission timeout, as in
 * `0100007F:94E1 0100007F:E5B6 01 00000000:00000000 00:00000000 00000000 0 0 39559 1 aaa8d36c 20`.
 */
const LINE = /:(\w{4} \w+:\w{4}) \w\w (\w{8}):\w+ \w+:\w+ (\w{8}) +\d+ +(\d+) \d+ \d+ \w+ (\d+)/g;

/** In a local network, the fifth retransmission is sent after more than 6 s. */
const LOST_RETRANSMISSIONS = 5;
/** A distant host gets fewer retransmissions in that time, and their timeout then reaches this. */
const LOST_TIMEOUT_MS = 6_400;
/**
 * The timeout alone proves nothing. If a living host runs out of buffer and takes back its window,
 * the timeout keeps doubling, while the count stays where an earlier loss of packets has left it.
 */
const MIN_LOST_RETRANSMISSIONS = 3;

/** Whether the remote host has left all retransmissions unanswered for about 6 s or more. */
export function isUnanswered({ retransmissions, retransmissionTimeoutMs }: TcpState): boolean {
  if (retransmissions >= LOST_RETRANSMISSIONS) return true;
  return retransmissions >= MIN_LOST_RETRANSMISSIONS && retransmissionTimeoutMs >= LOST_TIMEOUT_MS;
}

/** Returns the ID of a socket, or undefined if it is not a connected TCP socket. */
export function tcpIdOf({ localPort, remoteAddress, remotePort }: Socket): TcpId | undefined {
  if (localPort === undefined || remotePort === undefined) return undefined;
  if (remoteAddress === undefined || !ipaddr.isValid(remoteAddress)) return undefined;

  // The kernel prints an address as numbers of 32 bits, in the byte order of the machine.
  const address = ipaddr.parse(remoteAddress);
  const bytes = Buffer.from(address.toByteArray());
  if (endianness() === 'LE') bytes.swap32();
  const remote = `${bytes.toString('hex').toUpperCase()}:${formatPort(remotePort)}`;
  return {
    file: address.kind() === 'ipv4' ? '/proc/self/net/tcp' : '/proc/self/net/tcp6',
    remote,
    connection: `${formatPort(localPort)} ${remote}`,
  };
}

function formatPort(port: number): string {
  return port.toString(16).toUpperCase().padStart(4, '0');
}

/**
 * Returns the states of connections, by {@link TcpId.connection}. A state is missing if the table
 * cannot be read, as on other systems than Linux.
 *
 * The kernel lists all sockets, which takes about 5 ms plus 2.5 ms for each thousand. The reads are
 * synchronous, because lookups at a name server that has also failed can occupy all threads.
 */
export function* readTcpStates(ids: readonly TcpId[]): Steps<ReadonlyMap<string, TcpState>> {
  const wanted = new Set(ids.map(({ connection }) => connection));
  const states = new Map<string, TcpState>();
  for (const file of new Set(ids.map(({ file }) => file))) {
    for (const lines of readLines(file)) {
      for (const match of lines.matchAll(LINE)) {
        const [, connection = '', queued = '', retransmissions = '', probes, timeout] = match;
        if (!wanted.has(connection)) continue;
        states.set(connection, {
          unacknowledgedBytes: Number.parseInt(queued, 16),
          retransmissions: Number.parseInt(retransmissions, 16),
          retransmissionTimeoutMs: Number(timeout) * MS_PER_TICK,
          unansweredProbes: Number(probes),
        });
      }
      yield;
    }
  }
  return states;
}

/** Yields the content of a file in strings of whole lines, and ends early after an error. */
function* readLines(file: string): Generator<string> {
  const buffer = Buffer.allocUnsafeSlow(READ_BYTES);
  let fd: number | undefined;
  let rest = '';
  try {
    fd = openSync(file, 'r');
    for (let size = readSync(fd, buffer); size > 0; size = readSync(fd, buffer)) {
      const text = rest + buffer.toString('latin1', 0, size);
      const end = text.lastIndexOf('\n') + 1;
      rest = text.slice(end);
      yield text.slice(0, end);
    }
  } catch {
    // The system has no such file, or the process has no free file descriptor.
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}
