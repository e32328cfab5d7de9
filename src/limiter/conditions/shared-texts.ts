/** Lets all rules on a field or a claim share the texts that they compare. */
import type { KeySource } from '../../config/config.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import type { Identity, LimitedRequest } from '../../request/limited-request.ts';
import type { ComparedText } from './path-texts.ts';

/** Returns the values of a source, or `undefined` if a value has not been read. */
export type TextsReader = (
  request: LimitedRequest,
  identity: Identity,
) => readonly ComparedText[] | undefined;

/** The texts of one request. They are void once its body has arrived or its claims have changed. */
interface RequestTexts {
  readonly request: LimitedRequest;
  readonly body: LimitedRequest['body'];
  readonly claims: Identity['claims'];
  readonly bySource: Map<string, ReturnType<TextsReader>>;
}

/**
 * Only the texts of the latest request are kept. Those of a hostile request take megabytes, which
 * must not stay with each request in flight.
 */
let latest: RequestTexts | undefined;

/** Returns a reader that calls `read` only if no other rule has read the source of this request. */
export function sharedReader(source: KeySource, read: TextsReader): TextsReader {
  const name = formatSource(source);
  return (asked, identity) => {
    const request = asked.original ?? asked;
    const { body } = request;
    const { claims } = identity;
    if (latest?.request !== request || latest.body !== body || latest.claims !== claims) {
      latest = { request, body, claims, bySource: new Map() };
    }

    const { bySource } = latest;
    if (!bySource.has(name)) bySource.set(name, read(request, identity));
    return bySource.get(name);
  };
}
