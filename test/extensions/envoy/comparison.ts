/**
 * Sends the same random requests to two services of Envoy's rate limit protocol, through Envoy and
 * directly, and returns the ones with different answers. All windows last an hour or longer.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { formatRequest, HttpConnection } from '../../support/clients/http.ts';
import { startEnvoy } from '../../support/servers/envoy.ts';
import type {
  Descriptor,
  RateLimitRequest,
  RateLimitResponse,
  RateLimitService,
} from '../../support/servers/rate-limit-service.ts';

export const DOMAIN = 'shop';

/**
 * One file for each domain. All windows are years, because the two services would not notice the
 * end of a window at the same moment.
 */
export const FILES = {
  'shop.yaml': `
domain: ${DOMAIN}
descriptors:
  - key: client
    rate_limit: { unit: year, requests_per_unit: 40 }
  - key: client
    value: vip
    rate_limit: { unit: year, requests_per_unit: 200 }
  - key: client
    value: banned
    rate_limit: { unit: year, requests_per_unit: 0 }
  - key: client
    value: internal
    rate_limit: { unlimited: true }
  - key: client
    value: partner-*
    detailed_metric: true
    rate_limit: { unit: year, requests_per_unit: 25 }
  # Matches only where tenants have no limits of their own, and only requests with both entries.
  - key: tenant
    descriptors:
      - key: method
        value_to_metric: true
        rate_limit: { unit: year, requests_per_unit: 60 }
      - key: method
        value: POST
        rate_limit: { unit: year, requests_per_unit: 20 }
  - key: tenant
    value: acme
    rate_limit: { unit: year, requests_per_unit: 90 }
    descriptors:
      - key: method
        value: P*
        rate_limit: { unit: year, requests_per_unit: 70 }
  - key: file
    value: /images/*
    share_threshold: true
    rate_limit: { unit: year, requests_per_unit: 50 }
  - key: trial
    shadow_mode: true
    rate_limit: { unit: year, requests_per_unit: 10 }
  - key: read
    rate_limit: { unit: year, requests_per_unit: 30, name: read }
  - key: report
    rate_limit: { unit: year, requests_per_unit: 60, name: report, replaces: [{ name: read }] }
  # Versions of the reference differ once a quota is used up, so these are too large for that.
  - key: model
    value: small
    quota_mode: true
    rate_limit: { unit: year, requests_per_unit: 1000000 }
  - key: fallback
    quota_mode: true
    rate_limit: { unit: year, requests_per_unit: 2000000 }
`,
  'other.yaml': `
domain: other
descriptors:
  - key: client
    rate_limit: { unit: year, requests_per_unit: 1 }
`,
};

/**
 * Keys of a descriptor, and the values that requests have. The last entry has no limit of its own.
 */
const SHAPES: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>> = {
  client: {
    client: ['a', 'b', 'c', 'vip', 'banned', 'internal', 'partner-1', 'partner-2', 'partner-'],
  },
  tenant: { tenant: ['acme', 'globex'] },
  method: { tenant: ['acme', 'globex', 'initech'], method: ['GET', 'POST', 'PUT'] },
  file: { file: ['/images/a', '/images/b', '/index'] },
  trial: { trial: ['x', 'y'] },
  read: { read: ['a', 'b'] },
  report: { report: ['a', 'b'] },
  model: { model: ['small', 'large'] },
  fallback: { fallback: ['a'] },
  special: { special: ['a', 'b'] },
  unknown: { client: ['a'], unknown: ['x'] },
};

/** The limit of `special`, which Envoy reads from the metadata of a request. */
const OVERRIDE = { requestsPerUnit: 15, unit: 'YEAR' } as const;

/** Descriptors by their shape. */
type Drawn = Readonly<Record<string, Descriptor>>;

function draw(random: Random): Drawn {
  const pick = <T>(values: readonly T[]): T => values[random.below(values.length)] as T;
  const names = Array.from({ length: 1 + random.below(3) }, () => pick(Object.keys(SHAPES)));
  return Object.fromEntries(
    names.map((name) => [
      name,
      {
        entries: Object.entries(SHAPES[name] ?? {}).map(
          ([key, values]) => [key, pick(values)] as const,
        ),
        limit: name === 'special' ? OVERRIDE : undefined,
        hitsAddend: random.below(3) === 0 ? pick([0, 1, 2, 5]) : undefined,
      },
    ]),
  );
}

/**
 * Each shape has two: with and without its own cost. They apply if the request has their headers.
 */
const RATE_LIMITS = Object.entries(SHAPES).flatMap(([name, entries]) =>
  [false, true].map((hasCost) => ({
    actions: Object.keys(entries).map((key) => ({
      request_headers: { header_name: headerName(name, key, hasCost), descriptor_key: key },
    })),
    ...(hasCost && { hits_addend: { format: `%REQ(x-${name}-cost)%` } }),
    ...(name === 'special' && {
      limit: { dynamic_metadata: { metadata_key: { key: 'limits', path: [{ key: 'special' }] } } },
    }),
  })),
);

function headerName(shape: string, key: string, hasCost: boolean): string {
  return `x-${shape}-${key}${hasCost ? '-with-cost' : ''}`;
}

function headersOf(drawn: Drawn): Readonly<Record<string, string>> {
  return Object.fromEntries(
    Object.entries(drawn).flatMap(([name, { entries, hitsAddend }]) => [
      ...entries.map(([key, value]) => [headerName(name, key, hitsAddend !== undefined), value]),
      ...(hitsAddend === undefined ? [] : [[`x-${name}-cost`, String(hitsAddend)]]),
    ]),
  );
}

interface Answer {
  readonly status: number;
  /** Those about limits. */
  readonly headers: Readonly<Record<string, string>>;
  readonly response: RateLimitResponse;
}

export interface Difference {
  /** Number of the request, from 0. */
  readonly index: number;
  readonly request: RateLimitRequest;
  readonly answers: readonly [Answer, Answer];
}

export interface Comparison {
  readonly differences: readonly Difference[];
  /** Number of requests that Envoy denied. */
  readonly denied: number;
}

export async function compareServices(
  services: readonly [RateLimitService, RateLimitService],
  {
    upstreamPort,
    requests,
    seed,
  }: { readonly upstreamPort: number; readonly requests: number; readonly seed: number },
): Promise<Comparison> {
  await using envoy = await startEnvoy({
    upstreamPort,
    services: services.map(({ grpcPort }) => grpcPort),
    domain: DOMAIN,
    rateLimits: RATE_LIMITS,
    metadata: {
      limits: { special: { requests_per_unit: OVERRIDE.requestsPerUnit, unit: OVERRIDE.unit } },
    },
  });
  const [first = 0, second = 0] = envoy.ports;
  await using firstConnection = await HttpConnection.open(first);
  await using secondConnection = await HttpConnection.open(second);
  const connections = [firstConnection, secondConnection] as const;
  const random = seededRandom(seed);
  const differences: Difference[] = [];
  let denied = 0;
  for (let index = 0; index < requests; index++) {
    const drawn = draw(random);
    const domain = random.below(50) === 0 ? 'other' : DOMAIN;
    const hitsAddend = random.below(4) === 0 ? random.below(4) : undefined;
    const request = { domain, descriptors: Object.values(drawn), hitsAddend };
    const message = formatRequest({ port: first, headers: headersOf(drawn) });
    const answer = (i: 0 | 1): Promise<Answer> =>
      ask(connections[i], message, services[i], request);
    const answers = await Promise.all([answer(0), answer(1)]);
    if (answers[0].status === 429) denied += 1;
    if (!isDeepStrictEqual(answers[0], answers[1])) differences.push({ index, request, answers });
  }
  return { differences, denied };
}

async function ask(
  connection: HttpConnection,
  message: Buffer,
  service: RateLimitService,
  request: RateLimitRequest,
): Promise<Answer> {
  connection.write(message);
  const reply = await connection.readReply();
  const response = await service.shouldRateLimit(request);
  const about = reply.fields.filter(([name]) => /ratelimit/i.test(name));
  return {
    status: reply.status,
    headers: Object.fromEntries(
      about.map(([name, value]) => [name, name.endsWith('reset') ? endOf(value) : value]),
    ),
    response: {
      ...response,
      statuses: response.statuses.map((status) => ({
        ...status,
        secondsUntilReset: status.secondsUntilReset && Number(endOf(status.secondsUntilReset)),
      })),
      responseHeaders: Object.fromEntries(
        Object.entries(response.responseHeaders).map(([name, value]) => [
          name,
          name.endsWith('Reset') ? endOf(value) : value,
        ]),
      ),
    },
  };
}

/** The minute in which a window ends, because the services do not answer in the same second. */
function endOf(seconds: string | number): string {
  return String(Math.round((Date.now() / 1_000 + Number(seconds)) / 60));
}
