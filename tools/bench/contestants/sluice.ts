/** Starts Sluice from the sources of this or another checkout, for the proxy benchmark. */
import { join } from 'node:path';
import { startAsChildProcess } from '../../../test/support/instances/gateway-process.ts';
import type { Running, Setting } from '../contestant.ts';
import { PLAN, WINDOW_SECONDS } from '../contestant.ts';

const ROOT = join(import.meta.dirname, '../../..');
const PEER_SECRET = 'a secret of this benchmark on loopback';
const CUSTOMER_HEADERS = {
  'X-Customer-Id': '{customerId}',
  'X-Customer-Team': '{customerTeam}',
  'X-Customer-Plan': '{customerPlan}',
};

/** The settings for a Redis that is slow or down. An omitted setting has Sluice's default. */
interface FailureSettings {
  readonly timeout?: string;
  readonly onFailure?: 'deny';
}

/** A benchmark of speed must not profit from cheaper decisions without Redis. */
const REQUIRE_REDIS: FailureSettings = { timeout: '1s', onFailure: 'deny' };

/** Runs `bin/sluice.cjs` of `setting.checkout`, by default of this repository. */
export async function startSluice(setting: Setting, failure = REQUIRE_REDIS): Promise<Running> {
  const {
    upstream,
    certificate,
    counters,
    upstreamHttp2 = false,
    tls,
    accessLog = false,
    checkout = ROOT,
  } = setting;
  const { forwardAuth, mesh, customers } = setting;
  // The contestants of a scenario share a Redis, in which their records must stay apart.
  const prefix = customers && { keyPrefix: customers };
  const naming = customers === 'named' && { requestHeaders: { set: CUSTOMER_HEADERS } };
  const { timeout } = failure;
  const limits = limitsOf(setting, failure);
  const redirection = accessLog ? outputTo(join(setting.dir, 'access.log')) : [];
  const gateway = await startAsChildProcess({
    // Tests skip the warm-up at the start, but users have it, and it affects code and memory.
    env: { NODE_ENV: 'production', SLUICE_WARM_UP: 'on' },
    program: [...redirection, process.execPath, join(checkout, 'bin/sluice.cjs')],
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      ...(forwardAuth === undefined ? {} : { forwardAuth: { listen: `127.0.0.1:${forwardAuth}` } }),
      ...(tls ? { tls: { certificates: [{ cert: certificate.cert, key: certificate.key }] } } : {}),
      log: { level: 'warn', access: accessLog ? 1 : 'off' },
      ...(counters === 'redis'
        ? { redis: { ...redisAddresses(setting), timeout, ...prefix } }
        : {}),
      ...(mesh && {
        peers: { listen: mesh.listen, secret: PEER_SECRET, discovery: { hosts: mesh.hosts } },
      }),
      upstreams: {
        backend: {
          servers: [`http://127.0.0.1:${upstreamHttp2 ? upstream.http2Port : upstream.port}`],
          http2: upstreamHttp2,
        },
      },
      routes: [{ upstream: 'backend', limits: Object.keys(limits), ...naming }],
      ...(counters === undefined ? {} : { limits }),
    },
  });
  return {
    origin: gateway.url,
    port: gateway.port,
    pids: [gateway.pid],
    adminUrl: gateway.adminUrl,
    usesHttp2Upstream: upstreamHttp2,
    stop: async () => {
      await gateway.stop();
    },
  };
}

/** Returns the section `limits` of the configuration. */
function limitsOf(setting: Setting, { onFailure }: FailureSettings) {
  const { counters, limit, windowSeconds = WINDOW_SECONDS, moreRates = [], mesh } = setting;
  if (counters === undefined) return {};

  const plans = setting.customers && { plans: { [PLAN]: {} } };
  const common = { onFailure, ...(mesh && { sharing: 'mesh' }), ...plans };
  const rate = [...moreRates, `${limit}/${windowSeconds}s`];
  return { 'per-key': { key: 'header:x-api-key', rate, ...common } };
}

function redisAddresses({ redisPort, clusterPorts }: Setting) {
  const urlOf = (port: number): string => `redis://127.0.0.1:${port}`;
  return clusterPorts === undefined
    ? { url: urlOf(redisPort) }
    : { cluster: clusterPorts.map(urlOf) };
}

/** Returns the start of a command line that redirects standard output and keeps the process ID. */
export function outputTo(file: string): string[] {
  return ['/bin/sh', '-c', 'exec "$@" >> "$0"', file];
}
