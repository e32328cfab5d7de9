/** Reads HAProxy's PROXY protocol, versions 1 and 2, in which load balancers name clients. */
import { Buffer } from 'node:buffer';
import { canonicalIp } from '../../base/network/ip-address.ts';
import type { HttpError } from '../problems/http-errors.ts';
import { HTTP_ERRORS } from '../problems/http-errors.ts';
import { ownConcat } from '../read-buffer.ts';
import { ArrivalTimer } from './arrival-timer.ts';
import type { ClientConnection, ConnectionOwner, ConnectionProtocol } from './client-connection.ts';

/**
 * The first protocol of a connection from a load balancer that announces its clients with the PROXY
 * protocol. It reads the header, assigns the connection to the client in it, and leaves all further
 * bytes in the socket for the next protocol.
 */
export class ProxyProtocol implements ConnectionProtocol {
  readonly idle = true;
  readonly #client: ClientConnection;
  readonly #owner: ConnectionOwner;
  readonly #next: (client: ClientConnection) => void;
  readonly #timer: ArrivalTimer;
  #input: Buffer = Buffer.alloc(0);

  /** @param next starts the next protocol */
  constructor(
    client: ClientConnection,
    owner: ConnectionOwner,
    next: (client: ClientConnection) => void,
  ) {
    this.#client = client;
    this.#owner = owner;
    this.#next = next;
    this.#timer = new ArrivalTimer(owner.limits, owner.coarseNow);
    client.socket.on('readable', this.#readable);
    client.socket.on('end', this.#ended);
  }

  get idleSince(): number | undefined {
    return this.#timer.idleSince(this.#owner.coarseNow);
  }

  get buffered(): number {
    return this.#input.length;
  }

  evict(): void {
    this.#client.socket.destroy();
  }

  close(): void {
    this.#client.socket.destroy();
  }

  closed(): void {}

  checkTimeouts(now: number, slackMs: number): void {
    if (this.#timer.isLate(now, slackMs, true)) this.#reject(HTTP_ERRORS.requestTimeout);
  }

  readonly #readable = (): void => {
    const { socket } = this.#client;
    const chunk: Buffer | null = socket.read();
    if (chunk === null) return;
    const input = ownConcat([this.#input, chunk]);
    const header = parseProxyHeader(input);
    if (header === 'invalid') this.#reject(HTTP_ERRORS.proxyHeader);
    else if (header === 'incomplete') this.#input = input;
    else {
      this.#stop();
      this.#client.proxyHeaderBytes = header.length;
      this.#client.assignTo(header.client ?? this.#client.peer, this.#owner);
      if (input.length > header.length) socket.unshift(input.subarray(header.length));
      this.#next(this.#client);
    }
  };

  readonly #ended = (): void => {
    this.#client.socket.destroy();
  };

  #reject(error: HttpError): void {
    this.#stop();
    this.#client.reject(error, this.#owner);
  }

  #stop(): void {
    this.#client.socket.off('readable', this.#readable);
    this.#client.socket.off('end', this.#ended);
  }
}

/** A complete header of the PROXY protocol. */
export interface ProxyHeader {
  /** In bytes. */
  readonly length: number;
  /**
   * The canonical address of the client. It is missing if the load balancer sends requests of its
   * own, or does not know the address.
   */
  readonly client: string | undefined;
}

const TEXT_START = 'PROXY ';
const MAX_TEXT = 107;
const BINARY_START = '\r\n\r\n\0\r\nQUIT\n';
/** With version, command, family and length, but without addresses. */
const BINARY_START_BYTES = 16;
// Positions in a binary header. One byte has the address family and the transport protocol.
const COMMAND_AT = 12;
const PROTOCOL_AT = 13;
const LENGTH_AT = 14;
// The commands of version 2: for the load balancer's own requests, and for those of a client.
const LOCAL = 0x20;
const PROXY = 0x21;
/** The transport protocols are: unspecified, stream, datagram. */
const UNSPECIFIED = 0;
const MAX_TRANSPORT = 2;
const IPV4_BYTES = 4;
const IPV6_BYTES = 16;
const PORT_BYTES = 2;
/** The bytes of an IP address in each family: unspecified, IPv4, IPv6, Unix socket. */
const ADDRESS_BYTES = [0, IPV4_BYTES, IPV6_BYTES, 0];

/**
 * Parses a header of version 1 or 2 at the start of a connection
 * (https://www.haproxy.org/download/3.2/doc/proxy-protocol.txt). Ports, destination and extensions
 * are ignored.
 */
export function parseProxyHeader(input: Buffer): ProxyHeader | 'incomplete' | 'invalid' {
  const text = input.toString('latin1', 0, MAX_TEXT);
  if (startsLike(text, TEXT_START)) return parseText(text);
  return startsLike(text, BINARY_START) ? parseBinary(input) : 'invalid';
}

function startsLike(text: string, start: string): boolean {
  return text.length < start.length ? start.startsWith(text) : text.startsWith(start);
}

const ADDRESSES = /^PROXY TCP([46]) ([\d.:A-Fa-f]+) ([\d.:A-Fa-f]+) \d{1,5} \d{1,5}$/;

function parseText(text: string): ProxyHeader | 'incomplete' | 'invalid' {
  const end = text.indexOf('\r\n');
  if (end === -1) return text.length < MAX_TEXT ? 'incomplete' : 'invalid';
  const line = text.slice(0, end);
  const length = end + 2;
  if (/^PROXY UNKNOWN( |$)/.test(line)) return { length, client: undefined };
  const [, family, source = '', destination = ''] = ADDRESSES.exec(line) ?? [];
  const isValid = [source, destination].every(
    (address) => address.includes(':') === (family === '6'),
  );
  const client = canonicalIp(source);
  return isValid && client !== undefined && canonicalIp(destination) !== undefined
    ? { length, client }
    : 'invalid';
}

function parseBinary(input: Buffer): ProxyHeader | 'incomplete' | 'invalid' {
  if (input.length < BINARY_START_BYTES) return 'incomplete';
  const command = input.readUInt8(COMMAND_AT);
  const family = input.readUInt8(PROTOCOL_AT) >> 4;
  const transport = input.readUInt8(PROTOCOL_AT) & 0x0f;
  const length = BINARY_START_BYTES + input.readUInt16BE(LENGTH_AT);

  const isLocal = command === LOCAL;
  const isKnown = command === PROXY && family < ADDRESS_BYTES.length && transport <= MAX_TRANSPORT;
  if (!isLocal && !isKnown) return 'invalid';

  const addressBytes = isLocal || transport === UNSPECIFIED ? 0 : (ADDRESS_BYTES[family] ?? 0);
  const end = BINARY_START_BYTES + addressBytes;
  // Two addresses and two ports.
  if (addressBytes > 0 && length < end + addressBytes + 2 * PORT_BYTES) return 'invalid';
  if (input.length < length) return 'incomplete';

  const address = input.subarray(BINARY_START_BYTES, end);
  const text =
    addressBytes === IPV4_BYTES
      ? address.join('.')
      : (address.toString('hex').match(/.{4}/g) ?? []).join(':');
  return { length, client: canonicalIp(text) };
}
