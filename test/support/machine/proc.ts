/** Reads from /proc what processes use. The numbers of a process that has ended are 0. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import type { Socket } from 'node:net';

/** This column of /proc/net/tcp is 0 for a socket that only the kernel still knows. */
const INODE_COLUMN = 9;
/** The column of /proc/net/unix with the inode. */
const UNIX_INODE_COLUMN = 6;

/** Returns the CPU time of the main thread, which does not grow while others use the machine. */
export function cpuMs(pid: number): number {
  return readNumber(`/proc/${pid}/schedstat`, /^(\d+)/) / 1e6;
}

export function residentMiB(pid: number): number {
  return readNumber(`/proc/${pid}/status`, /VmRSS:\s*(\d+)/) / 1_024;
}

export function bytesRead(pid: number): number {
  return readNumber(`/proc/${pid}/io`, /rchar: (\d+)/);
}

/**
 * Returns the sockets for which a process has a descriptor. A TCP socket is named by its local and
 * remote address, and a Unix socket by its inode.
 */
export function heldSockets(): Set<string> {
  const held = allUnixSockets();
  for (const line of readFileSync('/proc/net/tcp', 'latin1').split('\n')) {
    const columns = line.trim().split(/\s+/);
    const [, local, remote] = columns;
    if (columns[INODE_COLUMN] !== '0') held.add(`${local} ${remote}`);
  }
  return held;
}

/** Returns the name that {@link filesOf} has for a socket of {@link heldSockets}. */
export function descriptorOf(name: string): string {
  const lines = readFileSync('/proc/net/tcp', 'latin1').split('\n');
  const line = lines.find((each) => each.includes(`: ${name} `));
  return line === undefined ? name : `socket:[${line.trim().split(/\s+/)[INODE_COLUMN]}]`;
}

/** Returns the targets of all file descriptors of a process. */
export function filesOf(pid: number): string[] {
  const directory = `/proc/${pid}/fd`;
  return readdirSync(directory).map((fd) => readLink(`${directory}/${fd}`));
}

/** Returns the names that {@link heldSockets} has for the Unix sockets of one process. */
export function unixSocketsOf(pid: number): Set<string> {
  const files = filesOf(pid);
  const unixSockets = allUnixSockets();
  return new Set(files.filter((file) => unixSockets.has(file)));
}

/** Names each socket as the link in /proc/PID/fd does. */
function allUnixSockets(): Set<string> {
  const lines = readFileSync('/proc/net/unix', 'latin1').split('\n');
  return new Set(lines.map((line) => `socket:[${line.split(/\s+/)[UNIX_INODE_COLUMN]}]`));
}

/** Returns the name that {@link heldSockets} has for the other end of an open TCP connection. */
export function farEndOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return `${formatAddress(remoteAddress, remotePort)} ${formatAddress(localAddress, localPort)}`;
}

/** Writes 127.0.0.1:80 as `0100007F:0050`, as the kernel of a little-endian machine does. */
function formatAddress(address: string | undefined, port: number | undefined): string {
  assert.ok(address !== undefined && port !== undefined, 'the socket is not connected');
  const host = Buffer.from(address.split('.').map(Number)).reverse().toString('hex');
  return `${host}:${port.toString(16).padStart(4, '0')}`.toUpperCase();
}

/** Returns an empty string if the process has closed the descriptor in the meantime. */
function readLink(file: string): string {
  try {
    return readlinkSync(file);
  } catch {
    return '';
  }
}

function readNumber(file: string, pattern: RegExp): number {
  try {
    return Number(pattern.exec(readFileSync(file, 'latin1'))?.[1] ?? 0);
  } catch {
    return 0;
  }
}
