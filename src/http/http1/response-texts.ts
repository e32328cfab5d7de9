/** Serializes the responses that Sluice generates for clients that use HTTP/1.x. */
import { BoundedCache } from '../../base/bounded-cache.ts';
import { STATUS_CODES } from '../../base/network/http.ts';
import { TOO_MANY_REQUESTS } from '../../base/network/statuses.ts';

/** The default body of a limit has about 250 variants, which differ in the time to wait. */
const MAX_TEXTS = 512;
/** Longer responses are not kept, which bounds the memory of the cache. */
const MAX_TEXT_BYTES = 4_096;

/** Everything that determines the bytes of a response. */
export interface ResponseParts {
  readonly status: number;
  /** Names and values alternate. The list must not be changed later. */
  readonly fields: readonly string[];
  /** The value of the Date field. */
  readonly date: string;
  /** The fields about the connection, and the empty line that ends the header. */
  readonly connectionFields: string;
  /** Latin-1 text, which is empty if the response has no body. */
  readonly body: string;
}

interface SerializedResponse {
  readonly parts: ResponseParts;
  readonly text: string;
}

/**
 * Turns responses into text, and reuses the text of a recent 429. In a flood, thousands of denials
 * per second are equal, and joining their pieces again is a large part of their cost.
 *
 * A text is reused only if all of its parts are equal, so the result never depends on an earlier
 * request, and nothing has to be invalidated after a reload.
 */
export class ResponseTexts {
  /** The latest 429 for each body. */
  readonly #recent = new BoundedCache<string, SerializedResponse>(MAX_TEXTS);

  /** Returns the whole response as Latin-1 text. */
  textOf(parts: ResponseParts): string {
    if (parts.status !== TOO_MANY_REQUESTS) return serialize(parts);

    const recent = this.#recent.get(parts.body);
    if (recent !== undefined && hasSameHeader(recent.parts, parts)) return recent.text;

    const text = serialize(parts);
    if (text.length <= MAX_TEXT_BYTES) this.#recent.set(parts.body, { parts, text });
    return text;
  }
}

function hasSameHeader(a: ResponseParts, b: ResponseParts): boolean {
  return (
    a.status === b.status &&
    a.date === b.date &&
    a.connectionFields === b.connectionFields &&
    hasSameFields(a.fields, b.fields)
  );
}

function hasSameFields(a: readonly string[], b: readonly string[]): boolean {
  if (a.length !== b.length) return false;

  for (let i = 0; i < a.length; i++) {
    if (a[i] !== b[i]) return false;
  }
  return true;
}

function serialize({ status, fields, date, connectionFields, body }: ResponseParts): string {
  return `${startText(status, fields)}Date: ${date}\r\n${connectionFields}${body}`;
}

/**
 * Returns the status line and the header fields as text.
 *
 * @param fields alternating names and values
 */
export function startText(status: number, fields: readonly string[]): string {
  let text = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? 'unknown'}\r\n`;
  for (let i = 0; i < fields.length; i += 2) text += `${fields[i]}: ${fields[i + 1]}\r\n`;
  return text;
}
