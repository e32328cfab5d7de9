/** Reads from /proc what processes use. The numbers of a process that has ended are 0. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';

/** This column of /proc/net/tcp is 0 for a socket that only the kernel still knows. */
const INODE_COLUMN = 9;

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

/** Returns the TCP sockets for which a process has a descriptor, by local and remote address. */
export function heldSockets(): Set<string> {
  const held = new Set<string>();
  for (const line of readFileSync('/proc/net/tcp', 'latin1').split('\n')) {
    const columns = line.trim().split(/\s+/);
    const [, local, remote] = columns;
    if (columns[INODE_COLUMN] !== '0') held.add(`${local} ${remote}`);
  }
  return held;
}

/** Returns the name that {@link heldSockets} has for the other end of an open connection. */
export function farEndOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return `${formatAddress(remoteAddress, remotePort)} ${formatAddress(localAddress, localPort)}`;
}

/** Writes 127.0.0.1:80 as `0100007F:0050`, as the kernel of a little-endian machine does. */
function formatAddress(address: string | undefined, port: number | undefined): string {
  assert.ok(address !== undefined && port !== undefined, 'the socket is not connected');
  const host = Buffer.from(address.split('.').map(Number)).reverse().toString('hex');
  return `${host}:${port.toString(16).padStart(4, '0')}`.toUpperCase();
}

function readNumber(file: string, pattern: RegExp): number {
  try {
    return Number(pattern.exec(readFileSync(file, 'latin1'))?.[1] ?? 0);
  } catch {
    return 0;
  }
}
