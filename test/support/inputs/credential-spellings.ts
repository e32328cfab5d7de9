/**
 * Ways to send one credential that servers accept, but that a naive rate limiter counts separately.
 */

/** The parts of a request that contain the credential. */
export interface CredentialRequest {
  /** Includes the question mark; may be ''. */
  readonly query: string;
  /** Flat list of names and values, sent as Latin-1. */
  readonly headers: readonly string[];
}

export interface CredentialSpelling {
  readonly title: string;
  /**
   * `counted`: uses the counter of the plain spelling. `bad-request`: gets a 400. `removed`: the
   * upstream does not receive the credential, and the limit treats it as absent.
   */
  readonly expected: 'counted' | 'bad-request' | 'removed';
  /**
   * @param value the credential: letters and digits.
   * @param other an invented one
   */
  readonly request: (value: string, other: string) => CredentialRequest;
}

/** The `key` of the limit. */
export type CredentialKind =
  'header:x-api-key' | 'header:authorization' | 'cookie:sid' | 'query:api_key';

const fields = (...headers: string[]): CredentialRequest => ({ query: '', headers });
const query = (text: string): CredentialRequest => ({ query: `?${text}`, headers: [] });
const hex = (character: string): string => `%${character.charCodeAt(0).toString(16)}`;
/** Percent-encodes the first character. */
const escaped = (value: string): string => hex(value.charAt(0)) + value.slice(1);
const basic = (value: string): string => Buffer.from(`user:${value}`).toString('base64');

function spelling(
  expected: CredentialSpelling['expected'],
  title: string,
  request: CredentialSpelling['request'],
): CredentialSpelling {
  return { title, expected, request };
}

/** The first spelling of each kind is the plain one. */
export const CREDENTIAL_SPELLINGS: Readonly<Record<CredentialKind, readonly CredentialSpelling[]>> =
  {
    'header:x-api-key': [
      spelling('counted', 'plain', (value) => fields('X-Api-Key', value)),
      spelling('counted', 'name in lower case', (value) => fields('x-api-key', value)),
      spelling('counted', 'spaces and tabs around the value', (value) =>
        fields('X-Api-Key', ` \t${value}\t `),
      ),
      spelling('counted', 'non-ASCII spaces around the value', (value) =>
        fields('X-Api-Key', `\xa0${value}\x85`),
      ),
      spelling('counted', 'UTF-8 spaces around the value', (value) =>
        fields('X-Api-Key', `\xc2\x85${value}\xe3\x80\x80`),
      ),
      spelling('bad-request', 'repeated, invented one last', (value, other) =>
        fields('X-Api-Key', value, 'X-Api-Key', other),
      ),
      spelling('bad-request', 'repeated, invented one first', (value, other) =>
        fields('X-Api-Key', other, 'x-api-key', value),
      ),
      spelling('bad-request', 'repeated, empty one first', (value) =>
        fields('X-Api-Key', '', 'X-Api-Key', value),
      ),
      spelling('removed', 'underscores', (value) => fields('X_Api_Key', value)),
      spelling('removed', 'underscores beside an invented one', (value, other) =>
        fields('X_API_KEY', value, 'X-Api-Key', other),
      ),
      spelling('removed', 'other punctuation', (value) => fields('X.Api~Key', value)),
      spelling('counted', 'named in the Connection field', (value) =>
        fields('Connection', 'x-api-key', 'X-Api-Key', value),
      ),
    ],
    'header:authorization': [
      spelling('counted', 'plain', (value) => fields('Authorization', `Bearer ${value}`)),
      spelling('counted', 'scheme in another case', (value) =>
        fields('Authorization', `bEARER ${value}`),
      ),
      spelling('counted', 'more space after the scheme', (value) =>
        fields('Authorization', `Bearer \t  ${value}`),
      ),
    ],
    'cookie:sid': [
      spelling('counted', 'plain', (value) => fields('Cookie', `sid=${value}`)),
      spelling('counted', 'among others', (value) => fields('Cookie', `a=1;sid=${value} ; b=2`)),
      spelling('counted', 'spaces around name and value', (value) =>
        fields('Cookie', ` sid = ${value} `),
      ),
      spelling('counted', 'UTF-8 spaces around the value', (value) =>
        fields('Cookie', `sid=\xc2\x85${value}\xe3\x80\x80`),
      ),
      spelling('counted', 'name after a non-ASCII space', (value) =>
        fields('Cookie', `a=1;\x85sid=${value}`),
      ),
      spelling('counted', 'name after a UTF-8 space', (value) =>
        fields('Cookie', `a=1; \xe3\x80\x80sid=${value}`),
      ),
      spelling('counted', 'after a comma', (value) => fields('Cookie', `a=1,sid=${value}`)),
      spelling('counted', 'after an invalid character', (value) =>
        fields('Cookie', `a=1\\sid=${value}`),
      ),
      spelling('counted', 'before a comma', (value, other) =>
        fields('Cookie', `sid=${value},${other}`),
      ),
      spelling('counted', 'before a space', (value, other) =>
        fields('Cookie', `sid=${value} ${other}`),
      ),
      spelling('counted', 'quoted', (value) => fields('Cookie', `sid="${value}"`)),
      spelling('counted', 'quoted before a tab', (value, other) =>
        fields('Cookie', `sid="${value}"\t${other}`),
      ),
      spelling('counted', 'percent-encoded', (value) => fields('Cookie', `sid=${escaped(value)}`)),
      spelling('counted', 'quoted with a backslash', (value) =>
        fields(
          'Cookie',
          `sid="\\${value.charCodeAt(0).toString(8).padStart(3, '0')}${value.slice(1)}"`,
        ),
      ),
      spelling('counted', 'before another cookie without a semicolon', (value, other) =>
        fields('Cookie', `sid=${value} ${other}=1`),
      ),
      spelling('counted', 'after another cookie without a semicolon', (value, other) =>
        fields('Cookie', `${other}=1 sid=${value}`),
      ),
      spelling('counted', 'before an invented one', (value, other) =>
        fields('Cookie', `sid=${value}; sid=${other}`),
      ),
      spelling('counted', 'before an invented one in another field', (value, other) =>
        fields('Cookie', `sid=${value}`, 'Cookie', `sid=${other}`),
      ),
      spelling('removed', 'after an invented one', (value, other) =>
        fields('Cookie', `sid=${other}; sid=${value}`),
      ),
      spelling('removed', 'after an empty one', (value) => fields('Cookie', `sid=; sid=${value}`)),
      spelling('removed', 'after an invented one within quotes', (value, other) =>
        fields('Cookie', `a="; sid=${other}"; sid=${value}`),
      ),
      spelling('removed', 'name before a non-ASCII space', (value) =>
        fields('Cookie', `sid\x85=${value}`),
      ),
      spelling('removed', 'name before a UTF-8 space', (value) =>
        fields('Cookie', `sid\xe3\x80\x80=${value}`),
      ),
      spelling('removed', 'name between spaces', (value) =>
        fields('Cookie', `a=1 sid\xc2\x85=${value}`),
      ),
      spelling('removed', 'name after punctuation', (value) =>
        fields('Cookie', `a=\\x@sid=${value}`),
      ),
      spelling('removed', 'name in another case', (value) => fields('Cookie', `SID=${value}`)),
      spelling('removed', 'name percent-encoded', (value) => fields('Cookie', `%73id=${value}`)),
      spelling('removed', 'name with brackets', (value) => fields('Cookie', `sid[]=${value}`)),
      spelling('counted', 'named in the Connection field', (value) =>
        fields('Connection', 'cookie', 'Cookie', `sid=${value}`),
      ),
    ],
    'query:api_key': [
      spelling('counted', 'plain', (value) => query(`api_key=${value}`)),
      spelling('counted', 'among others', (value) => query(`a=1&&api_key=${value}&b`)),
      spelling('counted', 'value percent-encoded', (value) => query(`api_key=${escaped(value)}`)),
      spelling('counted', 'value with the escapes of JavaScript', (value) =>
        query(`api_key=%u00${escaped(value).slice(1)}`),
      ),
      spelling('counted', 'value between spaces', (value) => query(`api_key=+${value}%20%0a`)),
      spelling('counted', 'name percent-encoded', (value) => query(`%61pi%5fkey=${value}`)),
      spelling('bad-request', 'repeated, invented one last', (value, other) =>
        query(`api_key=${value}&api_key=${other}`),
      ),
      spelling('bad-request', 'repeated, invented one first', (value, other) =>
        query(`api_key=${other}&%61pi_key=${value}`),
      ),
      spelling('bad-request', 'repeated, empty one first', (value) =>
        query(`api_key&api_key=${value}`),
      ),
      spelling('bad-request', 'name in another case', (value) => query(`API_key=${value}`)),
      spelling('bad-request', 'name with a dot', (value) => query(`api.key=${value}`)),
      spelling('bad-request', 'name with a space', (value) => query(`api+key=${value}`)),
      spelling('bad-request', 'name with a bracket', (value) => query(`api[key=${value}`)),
      spelling('bad-request', 'name as an array', (value) => query(`api_key[]=${value}`)),
      spelling('bad-request', 'name in brackets', (value) => query(`[api_key]=${value}`)),
      spelling('bad-request', 'name before a bracket', (value) => query(`api_key]=${value}`)),
      spelling('bad-request', 'name after a non-ASCII space', (value) =>
        query(`%c2%85api_key=${value}`),
      ),
      spelling('bad-request', 'name after a space', (value) => query(`%20api_key=${value}`)),
      spelling('bad-request', 'name before a zero byte', (value) => query(`api_key%00x=${value}`)),
      spelling('bad-request', 'name after a second question mark', (value) =>
        query(`?api_key=${value}`),
      ),
      spelling('bad-request', 'after a semicolon', (value) => query(`a=1;api_key=${value}`)),
      spelling('bad-request', 'before a semicolon', (value, other) =>
        query(`api_key=${value};${other}`),
      ),
    ],
  };

/** One credential of HTTP Basic authentication, in all encodings that decoders accept. */
export const BASIC_SPELLINGS: readonly ((value: string) => string)[] = [
  (value) => `Basic ${basic(value)}`,
  (value) => `basic  ${basic(value).replaceAll('=', '')}`,
  (value) => `Basic ${basic(value).slice(0, 4)}.${basic(value).slice(4)}`,
];
