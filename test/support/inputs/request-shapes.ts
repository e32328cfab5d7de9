/** The kinds of requests that the benchmarks send over HTTP/1.1. */
import { createHash } from 'node:crypto';

/** What a request has besides its path, `Host`, `Content-Length` and `x-api-key`. */
export interface RequestShape {
  readonly method: 'GET' | 'POST';
  /** `{client}` stands for the API key, so that no two clients have the same credentials. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string;
}

/** As little as a load generator sends. */
export const TINY_REQUEST: RequestShape = { method: 'GET', headers: { Accept: '*/*' } };

/** A request of Chrome with the cookies of a session and of analytics: 1 kB in 14 fields. */
export const BROWSER_REQUEST: RequestShape = {
  method: 'GET',
  headers: {
    Connection: 'keep-alive',
    'sec-ch-ua': '"Chromium";v="140", "Not=A?Brand";v="24", "Google Chrome";v="140"',
    'sec-ch-ua-mobile': '?0',
    'sec-ch-ua-platform': '"Windows"',
    'User-Agent':
      'Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) ' +
      'Chrome/140.0.0.0 Safari/537.36',
    Accept:
      'text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,' +
      'image/apng,*/*;q=0.8,application/signed-exchange;v=b3;q=0.7',
    'Sec-Fetch-Site': 'same-origin',
    'Sec-Fetch-Mode': 'navigate',
    Referer: 'https://shop.example.com/products/garden/chairs?sort=price&page=2',
    'Accept-Encoding': 'gzip, deflate, br, zstd',
    'Accept-Language': 'en-US,en;q=0.9,de;q=0.8',
    Cookie: [
      `session={client}.${base64Text(128)}`,
      `csrf=${base64Text(44)}`,
      '_ga=GA1.1.1480329571.1758012345',
      '_ga_4F7K2M9QXZ=GS2.1.s1758012345.o7.g1.t1758012399.j6.l0.h0',
      'consent=necessary%2Cstatistics',
      'theme=dark',
    ].join('; '),
  },
};

/** The browser's request behind a load balancer, which adds the IP address of the client. */
export const FORWARDED_BROWSER_REQUEST: RequestShape = {
  ...BROWSER_REQUEST,
  headers: { ...BROWSER_REQUEST.headers, 'X-Forwarded-For': '{address}' },
};

/** A call of an API with 1 kB of JSON, and a bearer token as long as a JWT with RS256. */
export const API_REQUEST: RequestShape = {
  method: 'POST',
  headers: {
    'User-Agent': 'python-requests/2.32.5',
    Accept: 'application/json',
    'Accept-Encoding': 'gzip, deflate',
    Authorization: `Bearer ${base64Text(36)}.${base64Text(200)}{client}.${base64Text(342)}`,
    'Content-Type': 'application/json',
  },
  body: JSON.stringify({
    customer: 'cus_4QFJOjw2pOmAGJ',
    currency: 'EUR',
    items: Array.from({ length: 14 }, (_, i) => ({
      sku: `chair-${1_000 + i}`,
      name: 'Garden chair',
      quantity: 2,
      cents: 4_990,
    })),
  }),
};

/** A body of 60 KB. */
export const UPLOAD_REQUEST: RequestShape = {
  ...TINY_REQUEST,
  method: 'POST',
  body: 'x'.repeat(60_000),
};

/** Returns the text of a request. `load.lua` replaces `{path}`, `{client}` and `{address}`. */
export function formatTemplate({ method, headers, body }: RequestShape, host: string): string {
  const fields = {
    Host: host,
    'x-api-key': '{client}',
    ...headers,
    ...(body === undefined ? {} : { 'Content-Length': Buffer.byteLength(body) }),
  };
  const lines = Object.entries(fields).map(([name, value]) => `${name}: ${value}`);
  return [`${method} {path} HTTP/1.1`, ...lines, '', body ?? ''].join('\r\n');
}

/** Returns a text that looks like a random token, and is the same in every run. */
function base64Text(length: number): string {
  const bytes = createHash('shake256', { outputLength: length }).update(String(length));
  return bytes.digest('base64url').slice(0, length);
}
