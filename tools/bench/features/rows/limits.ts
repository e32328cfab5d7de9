/** The algorithms and the sharing strategies, and what happens to a request over its limit. */
import type { RequestOptions } from '../../../../test/support/clients/http.ts';
import { request } from '../../../../test/support/clients/http.ts';
import { freePort } from '../../../../test/support/machine/free-port.ts';
import { startRedis } from '../../../../test/support/servers/redis.ts';
import { eventually } from '../../../../test/support/time/eventually.ts';
import { sampleRequests } from '../gateway.ts';
import { AMPLE_RATE, DISTINCT_REQUESTS, drawKey, times } from '../inputs.ts';
import { besidePlainGet, sampleProxy, startProxy } from '../proxy-row.ts';
import type { Context, Row, Sampler } from '../row.ts';

const KEY = 'header:x-api-key';

/** A decision without the store would be cheaper, so it fails the row. */
const SHARED_LIMIT = { key: KEY, rate: AMPLE_RATE, onFailure: 'deny' };

type KeyedRequest = Pick<RequestOptions, 'headers'>;

function drawRequests({ random }: Context, count: number): KeyedRequest[] {
  return times(count, () => ({ headers: { 'X-Api-Key': drawKey(random) } }));
}

function algorithmRow(algorithm: string, numbers: object): Row {
  return besidePlainGet({
    name: `limits/${algorithm}`,
    size: 1_000,
    unit: 'keys',
    prepareFeature(context) {
      const limits = { limit: { key: KEY, algorithm, ...numbers } };
      return sampleProxy(context, { limits }, { requests: drawRequests(context, context.size) });
    },
  });
}

/** The time of Redis counts too. */
async function sampleWithRedis(
  context: Context,
  limits: Record<string, object>,
  keys: number,
): Promise<Sampler> {
  const redis = context.cleanup.use(await startRedis());
  const gateway = await startProxy(context, { redis: { url: redis.url, timeout: '10s' }, limits });
  const requests = drawRequests(context, keys);
  await eventually('Redis decides', async () => {
    return (await request({ port: gateway.port, ...requests[0] })).status === 200;
  });
  return sampleRequests(gateway, { requests, isLimited: true, otherPids: [redis.pid] });
}

/** One of two instances gets the requests, and the time of both instances counts. */
function peersRow(sharing: string): Row {
  return besidePlainGet({
    name: `sharing/${sharing}`,
    size: 1_000,
    unit: 'keys',
    async prepareFeature(context) {
      const first = `127.0.0.1:${await freePort()}`;
      const second = `127.0.0.1:${await freePort()}`;
      const start = (listen: string) =>
        startProxy(context, {
          peers: { listen, timeout: '10s', discovery: { hosts: [first, second] } },
          limits: { limit: { key: KEY, rate: AMPLE_RATE, sharing } },
          data: `${context.dir}/${listen}`,
        });
      const peer = await start(second);
      const gateway = await start(first);
      await eventually('the instances see each other', async () => {
        const reply = await request({ port: gateway.adminPort, path: '/v1/peers' });
        const { peers } = reply.json() as { peers: { state: string }[] };
        return peers.some(({ state }) => state === 'alive');
      });
      const requests = drawRequests(context, context.size);
      return sampleRequests(gateway, { requests, isLimited: true, otherPids: [peer.pid] });
    },
  });
}

/** Each client has used up its quota, and has been denied once, before the first sample. */
function denialRow(name: string, settings: object): Row {
  return besidePlainGet({
    name,
    size: 100,
    unit: 'keys',
    async prepareFeature(context) {
      const limits = { limit: { key: KEY, rate: '1/1h', ...settings } };
      const gateway = await startProxy(context, { limits });
      const requests = drawRequests(context, context.size);
      for (const each of [...requests, ...requests]) await request({ port: gateway.port, ...each });
      return sampleRequests(gateway, { requests, status: 429 });
    },
  });
}

function manyLimits(count: number, limit: object): Record<string, object> {
  return Object.fromEntries(times(count, (index) => [`limit-${index}`, limit]));
}

export const LIMIT_ROWS: readonly Row[] = [
  algorithmRow('sliding-window', { rate: AMPLE_RATE }),
  algorithmRow('fixed-window', { rate: AMPLE_RATE }),
  algorithmRow('token-bucket', { rate: AMPLE_RATE }),
  algorithmRow('concurrency', { max: 100 }),
  besidePlainGet({
    name: 'limits/many',
    size: 3,
    unit: 'limits on a route',
    prepareFeature(context) {
      const limits = manyLimits(context.size, { key: KEY, rate: AMPLE_RATE });
      const requests = drawRequests(context, DISTINCT_REQUESTS);
      return sampleProxy(context, { limits }, { requests });
    },
  }),
  denialRow('limits/denial', {}),
  denialRow('limits/ban', { ban: '1h' }),
  besidePlainGet({
    name: 'limits/waiting',
    size: 20,
    unit: 'waiting clients',
    prepareFeature(context) {
      const queue = { key: 'host', algorithm: 'concurrency', max: 4, wait: '1m', fair: KEY };
      const load = { requests: drawRequests(context, context.size), connections: context.size };
      return sampleProxy(context, { limits: { queue } }, load);
    },
  }),
  besidePlainGet({
    name: 'sharing/redis',
    size: 1_000,
    unit: 'keys',
    prepareFeature: (context) => sampleWithRedis(context, { limit: SHARED_LIMIT }, context.size),
  }),
  besidePlainGet({
    name: 'sharing/redis-many',
    size: 3,
    unit: 'limits on a route',
    prepareFeature: (context) =>
      sampleWithRedis(context, manyLimits(context.size, SHARED_LIMIT), DISTINCT_REQUESTS),
  }),
  peersRow('mesh'),
  peersRow('gossip'),
  peersRow('random-leaders'),
];
