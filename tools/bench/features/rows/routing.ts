/** Reading a request, and finding its route. */
import { BROWSER_REQUEST } from '../../../../test/support/inputs/request-shapes.ts';
import {
  AMPLE_RATE,
  DISTINCT_REQUESTS,
  drawAddress,
  drawIpv6Address,
  drawIpv6Network,
  drawWord,
  times,
} from '../inputs.ts';
import { besidePlainGet, sampleProxy } from '../proxy-row.ts';
import type { Row } from '../row.ts';

/** A segment has a slash and seven letters. */
const SEGMENT_BYTES = 8;

/** The names of a cookie and of a parameter have 8 bytes, and the separators have up to 3. */
const VALUE_BYTES = 39;

function limitBy(key: string): Record<string, object> {
  return { limit: { key, rate: AMPLE_RATE } };
}

export const ROUTING_ROWS: readonly Row[] = [
  besidePlainGet({
    name: 'routing/routes',
    size: 100,
    unit: 'routes',
    prepareFeature(context) {
      const { random, size } = context;
      const services = times(size, () => ({
        host: `${drawWord(random, 1)}.example.com`,
        prefix: `/v1/${drawWord(random)}`,
      }));
      const routes = services.map(({ host, prefix }) => ({
        match: { host, path: `${prefix}/{id}/*` },
        upstream: 'app',
      }));
      const requests = services.map(({ host, prefix }) => ({
        path: `${prefix}/${random.below(1e6)}/orders`,
        headers: { Host: host },
      }));
      return sampleProxy(context, { routes }, { requests });
    },
  }),
  besidePlainGet({
    name: 'routing/long-path',
    size: 800,
    unit: 'bytes, ending in `.json`',
    prepareFeature(context) {
      const { random, size } = context;
      const drawPath = () => times(size / SEGMENT_BYTES, () => `/${drawWord(random, 7)}`).join('');
      const requests = times(100, () => ({ path: `${drawPath()}.json` }));
      // With a second route, the router also looks up the path without `.json`.
      const routes = [
        { match: { path: '/login' }, upstream: 'app' },
        { upstream: 'app', limits: ['limit'] },
      ];
      return sampleProxy(context, { routes, limits: limitBy('path') }, { requests });
    },
  }),
  besidePlainGet({
    name: 'routing/escaped-path',
    size: 100,
    unit: 'Cyrillic letters',
    prepareFeature(context) {
      const { random, size } = context;
      const drawLetter = () => String.fromCharCode('А'.charCodeAt(0) + random.below(64));
      const drawPath = () => times(size / 10, () => `/${times(10, drawLetter).join('')}`).join('');
      const requests = times(100, () => ({ path: encodeURI(drawPath()) }));
      return sampleProxy(context, { limits: limitBy('path') }, { requests });
    },
  }),
  besidePlainGet({
    name: 'routing/headers',
    size: 9,
    unit: 'headers',
    prepareFeature(context) {
      const { random, size } = context;
      const names = times(size, () => `X-${drawWord(random)}`);
      const requests = times(100, () => ({
        headers: Object.fromEntries(names.map((name) => [name, random.hex(30)])),
      }));
      const limits = limitBy(`header:${names.at(-1)}`);
      return sampleProxy(context, { limits }, { requests });
    },
  }),
  besidePlainGet({
    name: 'routing/cookies',
    size: 20,
    unit: 'cookies',
    prepareFeature(context) {
      const { random, size } = context;
      const names = [...times(size - 1, () => drawWord(random)), 'session'];
      const drawCookies = () => names.map((name) => `${name}=${drawWord(random, VALUE_BYTES)}`);
      const requests = times(100, () => ({
        headers: { ...BROWSER_REQUEST.headers, Cookie: drawCookies().join('; ') },
      }));
      return sampleProxy(context, { limits: limitBy('cookie:session') }, { requests });
    },
  }),
  besidePlainGet({
    name: 'routing/query',
    size: 20,
    unit: 'parameters',
    prepareFeature(context) {
      const { random, size } = context;
      const names = [...times(size - 1, () => drawWord(random)), 'api_key'];
      const drawQuery = () => names.map((name) => `${name}=${drawWord(random, VALUE_BYTES)}`);
      const requests = times(100, () => ({ path: `/search?${drawQuery().join('&')}` }));
      return sampleProxy(context, { limits: limitBy('query:api_key') }, { requests });
    },
  }),
  besidePlainGet({
    name: 'routing/trusted-proxies',
    size: 2,
    unit: 'proxies in `X-Forwarded-For`',
    prepareFeature(context) {
      const { random, size } = context;
      const proxies = times(size, (index) => `10.0.${index}.${1 + random.below(254)}`);
      const requests = times(DISTINCT_REQUESTS, () => ({
        headers: { 'X-Forwarded-For': [drawAddress(random), ...proxies].join(', ') },
      }));
      const config = { trustedProxies: ['127.0.0.1', ...proxies], limits: limitBy('ip') };
      return sampleProxy(context, config, { requests });
    },
  }),
  besidePlainGet({
    name: 'routing/ipv6',
    size: 7,
    unit: 'IPv6 networks of a CDN',
    prepareFeature(context) {
      const { random, size } = context;
      const networks = times(size, () => drawIpv6Network(random, '2400'));
      const drawProxy = () => `${networks[random.below(size)]}::${1 + random.below(9_999)}`;
      const requests = times(DISTINCT_REQUESTS, () => ({
        headers: { 'X-Forwarded-For': `${drawIpv6Address(random)}, ${drawProxy()}` },
      }));
      const trustedProxies = ['127.0.0.1', ...networks.map((network) => `${network}::/48`)];
      return sampleProxy(context, { trustedProxies, limits: limitBy('ip') }, { requests });
    },
  }),
];
