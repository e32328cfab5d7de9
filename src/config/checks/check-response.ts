/** Checks the headers and bodies of responses that the configuration defines. */
import type { ResponseShape } from '../schema/shapes.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** Headers that Sluice sets itself, in lower case, besides those that start with `RateLimit`. */
const RESERVED_HEADERS: ReadonlySet<string> = new Set([
  'connection',
  'content-length',
  'date',
  'keep-alive',
  'retry-after',
  'trailer',
  'transfer-encoding',
  'upgrade',
  'vary',
  'via',
]);

const MEDIA_TYPE = /^[\w.+-]+\/[\w.+-]+(?: *; *[\w-]+=(?:[\w.+-]+|"[^"]*"))*$/;

/** Checks the response that a limit sends to denied requests. `path` is that of its block. */
export function checkResponse(
  response: ResponseShape,
  path: string,
  context: ValidationContext,
): void {
  const { atKey } = reporter(context, 'response-header');
  for (const name of Object.keys(response.headers)) {
    const lower = name.toLowerCase();
    const at = `${path}/headers/${name}`;
    if (lower === 'content-type') {
      atKey(at, `${name} cannot be set here`, 'set contentType instead');
    } else if (RESERVED_HEADERS.has(lower) || lower.startsWith('ratelimit')) {
      atKey(at, `${name} is set by Sluice and cannot be configured`, 'remove it');
    }
  }
  checkBody(response, path, context);
  if (context.places.written(`${path}/status`)) return;
  if (response.body !== undefined || context.places.written(`${path}/contentType`)) return;
  if (Object.keys(response.headers).length > 0) return;
  reporter(context, 'idle-response').atValue(
    path,
    'this response has no effect',
    'add status, body or headers, or remove it',
  );
}

/**
 * Checks a configured body and its type.
 * @param path of the block
 */
export function checkBody(
  { contentType, body }: Pick<ResponseShape, 'contentType' | 'body'>,
  path: string,
  context: ValidationContext,
): void {
  const { places } = context;
  const at = `${path}/contentType`;
  if (body === undefined) {
    if (!places.written(at)) return;
    reporter(context, 'idle-response').atValue(
      at,
      'contentType has no effect without a body',
      'add body, or remove it',
    );
  } else if (!MEDIA_TYPE.test(contentType)) {
    const message = `${places.show(at, contentType)} is not a media type`;
    reporter(context, 'bad-media-type').atValue(
      at,
      message,
      'write application/json or text/plain, for example',
    );
  } else if (/[/+]json\b/i.test(contentType)) {
    const error = jsonError(body);
    const hint = 'fix it, or set contentType: text/plain';
    if (error === undefined) return;
    reporter(context, 'bad-json').atValue(
      `${path}/body`,
      `the body is not valid JSON${error}`,
      hint,
    );
  }
}

/**
 * Returns the position of the first error as ` from character 17`, or '' if the position is
 * unknown. Returns undefined if the body is valid JSON.
 */
function jsonError(body: string): string | undefined {
  try {
    // The number is as long as the placeholder, so that the position is correct.
    JSON.parse(body.replaceAll('{retryAfter}', '1'.padEnd('{retryAfter}'.length)));
    return undefined;
  } catch (error) {
    // The rest of the message may contain a secret from the environment.
    const position = /at position (\d+)/.exec(String(error))?.[1];
    return position === undefined ? '' : ` from character ${Number(position) + 1}`;
  }
}
