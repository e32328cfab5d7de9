import type { HeaderChanges } from '../../config/config.ts';
import { UNIX_PEER } from '../../core/ip-address.ts';
import type { ClientConnection } from '../../http/client-connection.ts';
import type { CredentialNames } from '../../http/credential-names.ts';
import type { RequestHead, ResponseHead } from '../../http/http-message.ts';
import {
  ALLOW_ORIGIN,
  CLIENT_CERTIFICATE,
  CLIENT_INFO,
  CONNECTION,
  CONTENT_LENGTH,
  connectionOptions,
  DATE,
  decimal,
  EXPECT,
  FORWARDED,
  FORWARDED_FOR,
  FORWARDED_HOST,
  FORWARDED_PROTO,
  fieldKind,
  fieldNames,
  HOP_BY_HOP,
  HOST,
  hasField,
  MAX_FORWARDS,
  PLAIN,
  TE,
  TRACE_CONTEXT,
  TRAILER,
  TRANSFER_ENCODING,
  UPGRADE,
} from '../../http/http-syntax.ts';
import { withoutOtherSpellings } from '../../request/credential-spellings.ts';
import { changedFields, without } from './header-changes.ts';

/** What Sluice adds about the client's connection, and which fields it removes. */
interface Hop {
  readonly client: Pick<ClientConnection, 'peer' | 'scheme' | 'certificate'>;
  /**
   * Whether fields about earlier hops are extended, because the peer is a trusted proxy, or
   * replaced.
   */
  readonly isPeerTrusted: boolean;
  /** Authority that the client requested. */
  readonly authority: string;
  /** Field value for Via: protocol version and pseudonym. */
  readonly via: string;
  /** Whether the body is forwarded with chunked framing, so that trailers can follow. */
  readonly isChunked: boolean;
  /** Whether Sluice replaces the client's trace context with its own. */
  readonly isTraced: boolean;
  /** The headers and cookies that limits use as keys. */
  readonly credentials: CredentialNames | undefined;
}

/**
 * The end-to-end fields to send upstream, flat, without Host and framing. Removes hop-by-hop
 * fields, those that the Connection field lists, and `Expect`, which Sluice handles itself. Keeps
 * order and spelling.
 */
export function forwardedRequestFields(head: RequestHead, hop: Hop): string[] {
  const { client, credentials } = hop;
  const options =
    head.connection === '' ? undefined : connectionOptions(head.connection, credentials);
  const raw = credentials === undefined ? head.raw : withoutOtherSpellings(head.raw, credentials);
  const out: string[] = [];
  let proto = false;
  let host = false;
  for (let i = 0; i < raw.length; i += 2) {
    const name = raw[i] ?? '';
    const value = raw[i + 1] ?? '';
    const kind = fieldKind(name);
    if (kind !== PLAIN && !passes(kind, hop)) continue;
    if (options?.has(name.toLowerCase()) === true) continue;
    if (kind === FORWARDED_PROTO) proto = true;
    else if (kind === FORWARDED_HOST) host = true;
    out.push(
      name,
      kind === FORWARDED
        ? `${value}, for=${quotedNode(client.peer)}`
        : kind === MAX_FORWARDS
          ? decremented(value)
          : value,
    );
  }
  const earlier = hop.isPeerTrusted ? head.forwardedFor : undefined;
  if (client.peer === UNIX_PEER)
    out.push(...(earlier === undefined ? [] : ['X-Forwarded-For', earlier]));
  else
    out.push('X-Forwarded-For', earlier === undefined ? client.peer : `${earlier}, ${client.peer}`);
  if (!proto) out.push('X-Forwarded-Proto', client.scheme);
  if (client.certificate !== undefined) out.push('Client-Cert', client.certificate.field);
  if (!host && hop.authority !== '') out.push('X-Forwarded-Host', hop.authority);
  if (head.te !== '' && head.wantsTrailers) out.push('TE', 'trailers');
  out.push('Via', hop.via);
  return out;
}

/** Whether a special field is forwarded. */
function passes(kind: number, hop: Hop): boolean {
  switch (kind) {
    case HOST:
    case CONNECTION:
    case CONTENT_LENGTH:
    case TRANSFER_ENCODING:
    case TE:
    case UPGRADE:
    case EXPECT:
    case HOP_BY_HOP:
    case FORWARDED_FOR:
      return false;
    case TRAILER:
      return hop.isChunked;
    case TRACE_CONTEXT:
      return !hop.isTraced;
    case FORWARDED_PROTO:
    case FORWARDED_HOST:
    case FORWARDED:
    case CLIENT_INFO:
      return hop.isPeerTrusted;
    case CLIENT_CERTIFICATE:
      return hop.isPeerTrusted && hop.client.certificate === undefined;
    default:
      return true;
  }
}

/** An IPv6 address needs brackets and quotes in the Forwarded field (RFC 7239, 6). */
function quotedNode(address: string): string {
  if (address === UNIX_PEER) return 'unknown';
  return address.includes(':') ? `"[${address}]"` : address;
}

/** Decrements Max-Forwards (RFC 9110, 7.6.2), which is never 0 here. */
function decremented(value: string): string {
  const hops = Number(value);
  return Number.isInteger(hops) && hops > 0 ? String(hops - 1) : value;
}

/**
 * The header of an upstream's response as sent to the client. Its framing was checked when it was
 * parsed.
 */
export class ForwardedResponseHead implements ResponseHead {
  readonly status: number;
  /** End-to-end fields of the upstream, and those that Sluice adds. */
  readonly fields: string[];
  readonly contentLength: number | undefined;
  readonly hasDate: boolean;
  readonly trailer: string | undefined;

  /**
   * @param raw fields as received, flat
   * @param added fields to add, flat; they replace fields of the upstream with the same names
   * @param changes `responseHeaders` of the route
   */
  constructor(
    status: number,
    raw: readonly string[],
    added: readonly string[],
    via: string,
    changes?: HeaderChanges,
  ) {
    this.status = status;
    const fields: string[] = [];
    let connection = '';
    let length: number | undefined;
    let trailer: string | undefined;
    let hasDate = false;
    let isCrossOrigin =
      changes !== undefined && hasField(changes.set, 'access-control-allow-origin');
    for (let i = 0; i < raw.length; i += 2) {
      const name = raw[i] ?? '';
      const value = raw[i + 1] ?? '';
      const kind = fieldKind(name);
      if (kind === PLAIN || kind === DATE) {
        if (kind === DATE) hasDate = true;
        if (added.length === 0 || !hasField(added, name)) fields.push(name, value);
      } else if (kind === CONTENT_LENGTH) length = decimal(value);
      else if (kind === CONNECTION)
        connection = connection === '' ? value : `${connection}, ${value}`;
      else if (kind === TRAILER) trailer = trailer === undefined ? value : `${trailer}, ${value}`;
      else if (!dropped(kind)) {
        if (kind === ALLOW_ORIGIN) isCrossOrigin = true;
        fields.push(name, value);
      }
    }
    const options = connection === '' ? undefined : connectionOptions(connection);
    this.fields = options === undefined ? fields : without(fields, options);
    for (let i = 0; i < added.length; i++) this.fields.push(added[i] ?? '');
    // Pages on other origins can read only exposed fields. Browsers combine this list with that of
    // the application.
    if (isCrossOrigin && added.length > 0)
      this.fields.push('Access-Control-Expose-Headers', fieldNames(added));
    this.fields.push('Via', via);
    if (changes !== undefined) this.fields = changedFields(this.fields, changes);
    this.contentLength = length;
    this.hasDate = hasDate;
    this.trailer = trailer;
  }
}

function dropped(kind: number): boolean {
  return (
    kind === TRANSFER_ENCODING ||
    kind === HOP_BY_HOP ||
    kind === TE ||
    kind === UPGRADE ||
    kind === EXPECT
  );
}

/** The end-to-end fields of an informational response such as 103 Early Hints. */
export function informationFields(raw: readonly string[]): string[] {
  const out: string[] = [];
  for (let i = 0; i < raw.length; i += 2) {
    const name = raw[i] ?? '';
    if (fieldKind(name) === PLAIN) out.push(name, raw[i + 1] ?? '');
  }
  return out;
}

/**
 * The fields of a 101 response as sent to the client, flat.
 *
 * @param raw fields of the upstream's 101
 * @param added fields to add, flat; they replace fields of the upstream with the same names
 */
export function switchingFields(
  raw: readonly string[],
  added: readonly string[],
  via: string,
): string[] {
  let connection = '';
  let protocol = '';
  const fields: string[] = [];
  for (let i = 0; i < raw.length; i += 2) {
    const name = raw[i] ?? '';
    const value = raw[i + 1] ?? '';
    const kind = fieldKind(name);
    if (kind === CONNECTION) connection += `,${value}`;
    else if (kind === UPGRADE) protocol = value;
    else if (kind === PLAIN && !hasField(added, name)) fields.push(name, value);
  }
  fields.push(...added);
  const options = connectionOptions(connection);
  const kept = options === undefined ? fields : without(fields, options);
  return [...kept, 'Via', via, 'Connection', 'Upgrade', 'Upgrade', protocol];
}
