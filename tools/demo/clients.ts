/**
 * The clients of the shop. Their addresses are reserved for documentation (RFC 5737 and RFC 3849),
 * and are only named in `X-Forwarded-For`: all requests come from 127.0.0.1.
 */

/** Somebody who sends requests to the shop. */
export interface Client {
  readonly address: string;
  readonly userAgent: string;
  /** Also the label on the dashboard. Without a key, the limits count by address. */
  readonly apiKey?: string;
}

export const API_KEY_HEADER = 'x-api-key';

export const CUSTOMERS = ['alice', 'bob', 'carol'] as const;
export const GREEDY_CLIENT = 'price-bot';
/** The hash of this API key is on another shard of Redis than the hash of `GREEDY_CLIENT`. */
export const SECOND_CLIENT = 'stock-bot';

/** The bots have a network to themselves, so that blocking it hits no shopper. */
export const PRICE_BOT: Client = {
  address: '203.0.113.7',
  userAgent: 'python-requests/2.32.3',
  apiKey: GREEDY_CLIENT,
};
export const STOCK_BOT: Client = {
  address: '203.0.113.21',
  userAgent: 'Scrapy/2.13.3',
  apiKey: SECOND_CLIENT,
};
export const LOGIN_BOT: Client = { address: '203.0.113.66', userAgent: 'Go-http-client/1.1' };

const CHROME =
  'Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) ' +
  'Chrome/141.0.0.0 Safari/537.36';
const SAFARI =
  'Mozilla/5.0 (iPhone; CPU iPhone OS 18_6 like Mac OS X) AppleWebKit/605.1.15 ' +
  '(KHTML, like Gecko) Version/18.6 Mobile/15E148 Safari/604.1';
const FIREFOX = 'Mozilla/5.0 (X11; Linux x86_64; rv:144.0) Gecko/20100101 Firefox/144.0';
const APP = 'ShopApp/4.2 (Android 16)';

/** Customers use the app with their API keys, and visitors use browsers. */
export const SHOPPERS: readonly Client[] = [
  ...CUSTOMERS.map((apiKey, i) => ({ address: `198.51.100.${200 + i}`, userAgent: APP, apiKey })),
  ...visitors(16, CHROME, (host) => `192.0.2.${host}`),
  ...visitors(11, SAFARI, (host) => `198.51.100.${host}`),
  ...visitors(6, SAFARI, (host) => `2001:db8:a:${host}::1`),
  ...visitors(4, FIREFOX, (host) => `2001:db8:b:${host}::1`),
];

/** Returns the request headers of a client, as a load balancer would forward them. */
export function headersOf({ address, userAgent, apiKey }: Client): Record<string, string> {
  const headers = { 'x-forwarded-for': address, 'user-agent': userAgent };
  return apiKey === undefined ? headers : { ...headers, [API_KEY_HEADER]: apiKey };
}

function visitors(count: number, userAgent: string, addressOf: (host: number) => string): Client[] {
  return Array.from({ length: count }, (_, i) => ({ address: addressOf(10 + 7 * i), userAgent }));
}
