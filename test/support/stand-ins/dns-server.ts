/** A DNS server whose records a test controls, and a way to make a program use it. */
import type { Socket } from 'node:dgram';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../machine/temporary-folder.ts';

const TYPE_A = 1;
const TYPE_AAAA = 28;
const TYPE_SRV = 33;
const NO_ERROR = 0;
const SERVER_FAILURE = 2;
const NAME_ERROR = 3;
const HEADER_BYTES = 12;

/**
 * A loopback address for a name server on port 53, which is the only port of `resolv.conf`. It is
 * derived from the process ID, so that two runs of the tests can share a machine.
 */
export const NAME_SERVER = `127.53.${(process.pid >> 7) % 256}.${1 + (process.pid % 128)}`;

/** A DNS server for one test. It answers A, AAAA and SRV queries over UDP (RFC 1035, 2782). */
export class DnsServer {
  /** Addresses by name, or `name:port` for SRV records. Other names do not exist. */
  readonly records = new Map<string, readonly string[]>();
  /** Set to answer all queries with SERVFAIL. */
  fails = false;
  /** Names whose queries get SERVFAIL. */
  readonly failing = new Set<string>();
  /** Names whose queries get no response. */
  readonly silent = new Set<string>();
  /** Number of queries so far. */
  queries = 0;
  readonly #socket: Socket;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('message', (query, { address, port }) => {
      this.queries++;
      const answer = this.#answer(query);
      if (answer !== undefined) socket.send(answer, port, address);
    });
  }

  /** @throws if the port is not available */
  static async start(host: string, port = 53): Promise<DnsServer> {
    const socket = createSocket('udp4');
    socket.bind(port, host);
    await once(socket, 'listening');
    return new DnsServer(socket);
  }

  async stop(): Promise<void> {
    this.#socket.close();
    await once(this.#socket, 'close');
  }

  #answer(query: Buffer): Buffer | undefined {
    const labels: string[] = [];
    let at = HEADER_BYTES;
    for (let length = query[at] ?? 0; length > 0; length = query[at] ?? 0) {
      labels.push(query.toString('latin1', at + 1, at + 1 + length));
      at += 1 + length;
    }
    const type = query.readUInt16BE(at + 1);
    const name = labels.join('.').toLowerCase();
    if (this.silent.has(name)) return undefined;
    const addresses = this.records.get(name);
    const fails = this.fails || this.failing.has(name);
    const answers = fails ? [] : (addresses ?? []).filter((address) => type === typeOf(address));
    const lookupCode = addresses === undefined ? NAME_ERROR : NO_ERROR;
    const code = fails ? SERVER_FAILURE : lookupCode;

    const head = Buffer.alloc(HEADER_BYTES);
    query.copy(head, 0, 0, 2);
    // Flags: a response, recursion desired and available.
    head.writeUInt16BE(0x8180 | code, 2);
    head.writeUInt16BE(1, 4);
    head.writeUInt16BE(answers.length, 6);
    return Buffer.concat([
      head,
      query.subarray(HEADER_BYTES, at + 5),
      ...answers.map((address) => record(type, address)),
    ]);
  }
}

function typeOf(address: string): number {
  if (isIPv6(address)) return TYPE_AAAA;
  return address.includes(':') ? TYPE_SRV : TYPE_A;
}

function recordData(type: number, address: string): Buffer {
  if (type === TYPE_SRV) return srvBytes(address);
  if (type === TYPE_AAAA) return v6Bytes(address);
  return Buffer.from(address.split('.').map(Number));
}

function record(type: number, address: string): Buffer {
  const data = recordData(type, address);

  const head = Buffer.alloc(12);
  // Name: a pointer to the question, at byte 12.
  head.writeUInt16BE(0xc00c, 0);
  head.writeUInt16BE(type, 2);
  head.writeUInt16BE(1, 4);
  head.writeUInt32BE(1, 6);
  head.writeUInt16BE(data.length, 10);
  return Buffer.concat([head, data]);
}

/** With priority and weight 0. */
function srvBytes(target: string): Buffer {
  const [name = '', port = ''] = target.split(':');
  const labels = name.split('.').map((label) => String.fromCharCode(label.length) + label);
  const head = Buffer.alloc(6);
  head.writeUInt16BE(Number(port), 4);
  return Buffer.concat([head, Buffer.from(`${labels.join('')}\0`, 'latin1')]);
}

function v6Bytes(address: string): Buffer {
  const [left = '', right = ''] = address.split('::');
  const groups = (text: string): string[] => (text === '' ? [] : text.split(':'));
  const first = groups(left);
  const last = groups(right);
  const all = [
    ...first,
    ...Array.from({ length: 8 - first.length - last.length }, () => '0'),
    ...last,
  ];
  return Buffer.from(all.map((group) => group.padStart(4, '0')).join(''), 'hex');
}

/**
 * The start of a command that runs a program with this name server, in a mount namespace with its
 * own `/etc/resolv.conf` and `/etc/nsswitch.conf`. Needs root.
 */
export function usingNameServer(
  t: TestContext,
  address: string,
  { search = '.', sources = 'files dns' } = {},
): readonly string[] {
  const directory = temporaryFolder('dns');
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const settings = `nameserver ${address}\nsearch ${search}\noptions timeout:1 attempts:1\n`;
  writeFileSync(join(directory, 'resolv.conf'), settings);
  writeFileSync(join(directory, 'nsswitch.conf'), `hosts: ${sources}\n`);
  const mounts = ['resolv.conf', 'nsswitch.conf'].map(
    (file) => `mount --bind "$0/${file}" /etc/${file}`,
  );
  return ['unshare', '-m', 'sh', '-c', `${mounts.join(' && ')} && exec "$@"`, directory];
}
