/** Builds the rows that compare requests through the proxy with a plain GET. */
import type { Gateway } from '../../../test/support/instances/gateway-process.ts';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import type { Handler } from '../../../test/support/stand-ins/upstream.ts';
import { startUpstream } from '../../../test/support/stand-ins/upstream.ts';
import type { Load } from './gateway.ts';
import { sampleRequests, startGateway } from './gateway.ts';
import type { Context, Row, Sampler } from './row.ts';

/** V8 needs tens of thousands of requests to compile the whole path of a request. */
export const WARM_UP_MS = 8_000;

/** All rows share this baseline, which saves a start and a warm-up for each of them. */
let plainGet: Sampler | undefined;

/** The settings of a proxy. Its upstream is called `app`. */
export interface ProxyConfig {
  /** By default, one route has all limits. */
  readonly routes?: readonly object[];
  readonly limits?: Readonly<Record<string, object>>;
  readonly [setting: string]: unknown;
}

/** Starts an upstream, and a gateway in front of it that believes `X-Forwarded-For`. */
export async function startProxy(
  context: Context,
  config: ProxyConfig = {},
  respond?: Handler,
): Promise<Gateway> {
  const upstream = context.cleanup.use(await startUpstream(respond));
  return startGateway(context, {
    trustedProxies: ['127.0.0.1'],
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', limits: Object.keys(config.limits ?? {}) }],
    ...config,
  });
}

/** A row whose baseline is a plain GET. */
interface ProxyRow extends Pick<Row, 'name' | 'size' | 'unit' | 'quickSize' | 'target'> {
  prepareFeature(context: Context): Promise<Sampler>;
}

/** The baseline is a GET without headers over HTTP/1.1, through a gateway without limits. */
export function besidePlainGet({ prepareFeature, ...row }: ProxyRow): Row {
  return {
    ...row,
    baseline: 'a plain GET',
    warmUpMs: WARM_UP_MS,
    async prepare(context) {
      plainGet ??= await startPlainGet(context);
      return { feature: await prepareFeature(context), baseline: plainGet };
    },
  };
}

function startPlainGet(context: Context): Promise<Sampler> {
  const forAllRows = { ...context, cleanup: context.runCleanup, dir: temporaryFolder('baseline') };
  return sampleProxy(forAllRows, {}, { requests: [{}] });
}

/** Measures a load on a new proxy. If the proxy has limits, one must apply to each request. */
export async function sampleProxy(
  context: Context,
  config: ProxyConfig,
  load: Load,
): Promise<Sampler> {
  const isLimited = config.limits !== undefined;
  return sampleRequests(await startProxy(context, config), { isLimited, ...load });
}
