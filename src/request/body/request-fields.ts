/**
 * Reads the fields of a request body that limits depend on. Parsers differ in many details, so a
 * body that two of them could read differently is rejected.
 *
 * Bodies have megabytes, and their content is chosen by clients. No step, and no regular
 * expression, gets much more than {@link STEP_BYTES} of them.
 */
import type { Buffer } from 'node:buffer';
import { isUtf8 } from 'node:buffer';
import { joinedValues } from '../../base/network/flat-fields.ts';
import type { Steps } from '../../base/steps.ts';
import { STEP_BYTES } from '../../base/steps.ts';
import type { LimitedRequest, RequestFields } from '../limited-request.ts';
import { AmbiguousField } from '../limited-request.ts';
import type { Compression } from './compressed-body.ts';
import { compressionOf } from './compressed-body.ts';
import { FILE_BYTES, findFiles } from './embedded-files.ts';
import { FormFields, findValuesAsForm, readUrlEncoded } from './form-fields.ts';
import { JsonFields } from './json-fields.ts';
import { jsonPathsOf } from './json-paths.ts';
import type { JsonSigns } from './json-signs.ts';
import type { Boundary } from './multipart-fields.ts';
import { readMultipart } from './multipart-fields.ts';

/** The largest body that limits can read: 8 MiB. */
export const MAX_READ_BYTES = 8_388_608;
/** The largest body of an LLM call that limits can read: 32 MiB. Providers accept 32 MB. */
export const MAX_LLM_BODY_BYTES = 33_554_432;

/** The part of a request body that the limits of a route read. */
export interface NeededBody {
  /**
   * Whether a body that is too large or unreadable makes the request an error. Otherwise, such a
   * request is decided without its body.
   */
  readonly isRequired: boolean;
  /**
   * The paths of the fields that limits read, such as `user.name`. Only these fields are decoded,
   * because the rest of a body can have megabytes.
   */
  readonly paths: readonly string[];
  /** The paths of keys and conditions, for which JSON is also read as a form. */
  readonly keyAndConditionPaths: readonly string[];
  /** The paths of conditions, which read all values of a field, and longer texts. */
  readonly conditionPaths?: readonly string[];
  /** Whether limits need to know the files that the body embeds. */
  readonly needsFiles?: boolean;
  /** The values whose presence in JSON limits need to know. */
  readonly signs?: JsonSigns | undefined;
  /** Whether servers read the body of a request as JSON, whatever its Content-Type says. */
  readonly isAlwaysJson?: ((request: LimitedRequest) => boolean) | undefined;
  /** Whether a request is read as an LLM call, which may have {@link MAX_LLM_BODY_BYTES}. */
  readonly isLlmCall?: ((request: LimitedRequest) => boolean) | undefined;
}

const CHARSET = ' *(?:; *charset="?utf-?8"?)?';
const JSON_TYPE = new RegExp(`^application/(?:[\\w.-]+\\+)?json${CHARSET}$`, 'i');
const FORM_TYPE = new RegExp(`^application/x-www-form-urlencoded${CHARSET}$`, 'i');
/** The boundary has no comma: PHP and Rack end it there, and repeated headers are joined by one. */
const BOUNDARY = /; *boundary=("?)([\w'()+./:=?-]{1,256})\1/.source;
const MULTIPART_TYPE = new RegExp(`^multipart/form-data${CHARSET}${BOUNDARY}${CHARSET}$`, 'i');
/** Some servers search Content-Type for these words, and would find them in a boundary. */
const MISLEADING_WORD = /boundary=|urlencoded|\/json/i;
/** The first byte of a form. No parser reads a JSON object from a body that begins like this. */
const FORM_START = /[\w%-]/;

/** The kinds of bodies whose fields limits can read. */
export type BodyFormat =
  | { readonly kind: 'json'; readonly compression?: Compression; readonly declared?: BodyFormat }
  | { readonly kind: 'url-encoded' }
  | { readonly kind: 'multipart'; readonly boundary: Boundary };

/** What limits read of a body, and how it is encoded. */
export interface BodyParsing {
  readonly needed: NeededBody;
  readonly format: BodyFormat;
  /** The largest body that is read, before and after its decompression. */
  readonly maxBytes: number;
  /** Whether the body belongs to an LLM call. Only such a body is ever decompressed. */
  readonly isLlmCall: boolean;
}

/**
 * Returns the format of a request body, or undefined if limits cannot read it.
 *
 * @param header the names and values of the request's header fields, alternating
 * @param isJson whether servers read JSON whatever the Content-Type says. The `declared` format
 *   then applies only to a body that cannot be JSON.
 * @param mayBeCompressed whether the caller decompresses JSON
 */
export function formatOf(
  header: readonly string[],
  isJson = false,
  mayBeCompressed = false,
): BodyFormat | undefined {
  const declared = formatOfType(joinedValues(header, 'content-type'));
  const format: BodyFormat | undefined = isJson
    ? { kind: 'json', ...(declared && { declared }) }
    : declared;
  const encoding = joinedValues(header, 'content-encoding');
  if (!isCompressed(encoding)) return format;
  if (!mayBeCompressed || format?.kind !== 'json') return undefined;

  const compression = compressionOf(encoding);
  return compression && { kind: 'json', compression };
}

/** Whether a value of Content-Encoding names any compression. A missing header is ''. */
export function isCompressed(contentEncoding: string): boolean {
  return !/^(identity)?$/i.test(contentEncoding);
}

function formatOfType(type: string): BodyFormat | undefined {
  if (FORM_TYPE.test(type)) return { kind: 'url-encoded' };
  if (JSON_TYPE.test(type)) return /urlencoded/i.test(type) ? undefined : { kind: 'json' };

  const [, quote, text] = MULTIPART_TYPE.exec(type) ?? [];
  if (text === undefined || MISLEADING_WORD.test(text)) return undefined;
  return { kind: 'multipart', boundary: { text, isQuoted: quote !== '' } };
}

/**
 * Reads the needed fields of a complete body, which the caller has decompressed. The result is
 * undefined if the body is invalid.
 */
export function readFields(
  format: BodyFormat,
  content: Buffer,
  needed: NeededBody,
): Steps<RequestFields | undefined> {
  if (format.kind !== 'json') return readForm(format, content, needed);
  if (format.declared !== undefined && FORM_START.test(content.toString('latin1', 0, 1))) {
    return readFields(format.declared, content, needed);
  }
  return readJson(content, needed);
}

function* readJson(
  content: Buffer,
  { paths, keyAndConditionPaths, conditionPaths = [], needsFiles, signs }: NeededBody,
): Steps<RequestFields | undefined> {
  const json = new JsonFields(jsonPathsOf(paths));
  if (signs !== undefined) json.lookFor(signs);
  const longStrings = needsFiles ? json.listStrings(FILE_BYTES) : [];
  const collected = new Map(conditionPaths.map((path) => [path, json.collect(path)]));
  for (let at = 0; at < content.length && json.state !== 'invalid'; at += STEP_BYTES) {
    json.write(content.subarray(at, at + STEP_BYTES));
    yield;
  }
  if (json.state !== 'complete' || !isUtf8(content)) return undefined;

  const hidden = new Set<string>();
  for (const path of keyAndConditionPaths) {
    const inJson = json.field(path);
    // `undefined` stands for values that have not been read.
    for (const value of (yield* findValuesAsForm(content, path)) ?? [undefined]) {
      if (value !== String(inJson.digits ?? inJson.value)) hidden.add(path);
      collected.get(path)?.add(value);
    }
  }

  const files = yield* findFiles(content, longStrings);
  const field: RequestFields['field'] = (path) => {
    if (!hidden.has(path)) {
      const value = singleValue(json, path);
      return json.field(path).digits ?? value;
    }
    const rule = `The body must not contain "&${path}="`;
    throw new AmbiguousField(`${rule}: a rate limit depends on this field.`);
  };
  return {
    content,
    files,
    json,
    field,
    values: (path) => collected.get(path)?.all(),
    isExact: (path) => json.isExact(path),
  };
}

function* readForm(
  format: BodyFormat,
  content: Buffer,
  { paths, conditionPaths = [] }: NeededBody,
): Steps<RequestFields | undefined> {
  const form = new FormFields(paths);
  const collected = new Map(conditionPaths.map((path) => [path, form.collect(path)]));
  const isValid =
    format.kind === 'multipart'
      ? yield* readMultipart(content, format.boundary, form)
      : yield* readUrlEncoded(content, form);
  if (!isValid) return undefined;

  return {
    content,
    files: [],
    json: undefined,
    field: (path) => singleValue(form, path, format.kind === 'url-encoded'),
    values: (path) => collected.get(path)?.all(),
    isExact: (path) => form.isExact(path),
  };
}

/** @throws AmbiguousField if the field is repeated, an object, or too long */
function singleValue(
  fields: JsonFields | FormFields,
  path: string,
  isUrlEncoded = false,
): ReturnType<RequestFields['field']> {
  const { names, values, value } = fields.field(path);
  const isSingle = names < 2 && values < 2;
  if (isSingle && (values === 0 || value !== undefined)) return value ?? undefined;

  const expected = 'only once, as a number or a string of up to 1,000 characters';
  const encoding = isUrlEncoded ? ', and percent-encoded' : '';
  const rule = `The body must have the field ${path} ${expected}${encoding}`;
  throw new AmbiguousField(`${rule}: a rate limit depends on it.`);
}

/**
 * The fields of a body whose reading has ended with an unexpected error. Each limit that uses them
 * gets the error, so that its own settings decide on the request, and other limits still apply.
 */
export function failedFields(error: unknown): RequestFields {
  const fail = (): never => {
    throw error;
  };
  return {
    field: fail,
    values: fail,
    isExact: fail,
    get json() {
      return fail();
    },
    get content() {
      return fail();
    },
    get files() {
      return fail();
    },
  };
}
