import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { ServiceError } from '@grpc/grpc-js';
import { Client, credentials, status } from '@grpc/grpc-js';
import { systemClock } from '../../../src/base/clock.ts';
import { request } from '../../support/clients/http.ts';
import type { Message } from '../../support/clients/protobuf.ts';
import { readMessage, writeMessage } from '../../support/clients/protobuf.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import type { Descriptor as EncodedDescriptor } from '../../support/servers/rate-limit-service.ts';
import { encodeRequest } from '../../support/servers/rate-limit-service.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import { assertEndOfWindow, clockInMidYear } from './end-of-window.ts';

const LIMITS = `
domain: d
descriptors:
  - {key: plain, rate_limit: {unit: year, requests_per_unit: 2}}
  - {key: never, rate_limit: {unit: year, requests_per_unit: 0}}
  - {key: many, rate_limit: {unit: year, requests_per_unit: 10}}
  - {key: steps, rate_limit: {unit: year, requests_per_unit: 10}}
  - {key: named, rate_limit: {unit: year, requests_per_unit: 2, name: base}}
  - {key: better,
     rate_limit: {unit: year, requests_per_unit: 5, name: best, replaces: [{name: base}]}}
  - {key: free, rate_limit: {unlimited: true, replaces: [{name: base}]}}
  - {key: long, rate_limit: {unit: day, unit_multiplier: 10, requests_per_unit: 2}}
  - {key: shadow, shadow_mode: true, rate_limit: {unit: year, requests_per_unit: 1}}
  - {key: detailed, detailed_metric: true, rate_limit: {unit: year, requests_per_unit: 1}}
  - {key: quota, quota_mode: true, rate_limit: {unit: year, requests_per_unit: 1}}
  - key: model_name_override
    quota_mode: true
    rate_limit: {unit: year, requests_per_unit: 1}
    descriptors:
      - {key: tenant, quota_mode: true, rate_limit: {unit: year, requests_per_unit: 3}}
`;
const CODES = ['UNKNOWN', 'OK', 'OVER_LIMIT'];
const UNITS = ['UNKNOWN', 'SECOND', 'MINUTE', 'HOUR', 'DAY', 'MONTH', 'YEAR', 'WEEK'];

/** It stops during each call, because the service waits only milliseconds for a fast Redis. */
const clock = clockInMidYear();

interface Descriptor extends Omit<EncodedDescriptor, 'entries'> {
  /** `key=value,key=value` */
  readonly entries: string;
}

interface Options {
  readonly domain?: string;
  readonly hits?: number;
}

/** The code, and a line for each status: `OK 2/YEAR 1`. */
type Answer = readonly string[];

class Service implements AsyncDisposable {
  readonly port: number;
  readonly adminPort: number;
  readonly #client: Client;
  readonly app: RunningApp;

  static async start(
    redis: Pick<Redis, 'url'>,
    settings: object = {},
    limits = LIMITS,
  ): Promise<Service> {
    const config = temporaryFolder('rls');
    if (limits !== '') writeFileSync(join(config, 'limits.yaml'), limits);
    const rateLimitService = { listen: '127.0.0.1:0', config, ...settings };
    const app = await startInProcess(
      { redis: { url: redis.url, timeout: PATIENCE }, rateLimitService },
      clock,
    );
    return new Service(app);
  }

  private constructor(app: RunningApp) {
    this.app = app;
    this.port = app.port;
    this.adminPort = app.adminPort;
    this.#client = new Client(`127.0.0.1:${app.port}`, credentials.createInsecure());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#client.close();
    await this.app[Symbol.asyncDispose]();
  }

  call(method: string, message: Buffer): Promise<Message> {
    return clock.whileStopped(() => {
      const { promise, resolve, reject } = Promise.withResolvers<Message>();
      const done = (error: ServiceError | null, reply: Message | undefined): void =>
        reply === undefined ? reject(error) : resolve(reply);
      this.#client.makeUnaryRequest(method, (bytes: Buffer) => bytes, readMessage, message, done);
      return promise;
    });
  }

  response(
    descriptors: readonly (string | Descriptor)[],
    { domain = 'd', hits }: Options = {},
  ): Promise<Message> {
    const message = encodeRequest({
      domain,
      descriptors: descriptors.map(described),
      hitsAddend: hits,
    });
    return this.call('/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit', message);
  }

  async ask(descriptors: readonly (string | Descriptor)[], options?: Options): Promise<Answer> {
    const response = await this.response(descriptors, options);
    return [codeOf(response), ...response.messages(2).map(describeStatus)];
  }

  json(body: unknown): Promise<{ readonly status: number; text(): string }> {
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    return clock.whileStopped(() =>
      request({ port: this.port, method: 'POST', path: '/json', body: text }),
    );
  }
}

function described(descriptor: string | Descriptor): EncodedDescriptor {
  if (typeof descriptor === 'string') return described({ entries: descriptor });
  const entries = descriptor.entries
    .split(',')
    .map((entry) => entry.split('=') as [string, string]);
  return { ...descriptor, entries };
}

function codeOf(message: Message): string {
  return CODES[Number(message.number(1))] ?? '';
}

function describeStatus(message: Message): string {
  const [limit] = message.messages(2);
  const rate = limit && `${limit.number(1) ?? 0}/${UNITS[Number(limit.number(2))]}`;
  const name = limit?.text(3);
  const shadow = message.number(6) === 1n ? 'shadow' : undefined;
  return [codeOf(message), rate, name, message.number(3) ?? 0, shadow]
    .filter((part) => part !== undefined)
    .join(' ');
}

describe('the rate limit service', () => {
  let redis: Redis;
  let service: Service;
  before(async () => {
    redis = await startRedis();
    service = await Service.start(redis, { headers: true });
  });
  after(async () => {
    await service[Symbol.asyncDispose]();
    await redis.stop();
  });

  it('denies units above a limit', async () => {
    assert.deepEqual(await service.ask(['plain=a']), ['OK', 'OK 2/YEAR 1']);
    assert.deepEqual(await service.ask(['plain=a']), ['OK', 'OK 2/YEAR 0']);
    assert.deepEqual(await service.ask(['plain=a']), ['OVER_LIMIT', 'OVER_LIMIT 2/YEAR 0']);
    assert.deepEqual(await service.ask(['never=a']), ['OVER_LIMIT', 'OVER_LIMIT 0/YEAR 0']);
  });

  it('charges all descriptors, whatever the others say', async () => {
    assert.deepEqual(await service.ask(['never=b', 'plain=b']), [
      'OVER_LIMIT',
      'OVER_LIMIT 0/YEAR 0',
      'OK 2/YEAR 1',
    ]);
    assert.deepEqual(await service.ask(['plain=b', 'plain=b']), [
      'OVER_LIMIT',
      'OK 2/YEAR 0',
      'OVER_LIMIT 2/YEAR 0',
    ]);
  });

  it('charges the units of the descriptor, else those of the request, else 1', async () => {
    const own = { entries: 'many=a', hitsAddend: 3 };
    assert.deepEqual(await service.ask([own, 'many=b'], { hits: 2 }), [
      'OK',
      'OK 10/YEAR 7',
      'OK 10/YEAR 8',
    ]);
    assert.deepEqual(await service.ask([own, 'many=b']), ['OK', 'OK 10/YEAR 4', 'OK 10/YEAR 7']);
    assert.deepEqual(await service.ask([{ ...own, hitsAddend: 2 ** 40 }]), [
      'OVER_LIMIT',
      'OVER_LIMIT 10/YEAR 0',
    ]);
  });

  it('only checks with 0 units', async () => {
    const check = { entries: 'plain=c', hitsAddend: 0 };
    await service.ask(['plain=c'], { hits: 2 });
    assert.deepEqual(await service.ask([check]), ['OK', 'OK 2/YEAR 0']);
    await service.ask(['plain=c']);
    assert.deepEqual(await service.ask([check]), ['OVER_LIMIT', 'OVER_LIMIT 2/YEAR 0']);
  });

  it('returns units, but not more than were charged', async () => {
    const refund = { entries: 'many=c', hitsAddend: 5, isRefund: true };
    await service.ask(['many=c'], { hits: 12 });
    assert.deepEqual(await service.ask([refund]), ['OK', 'OK 10/YEAR 3']);
    assert.deepEqual(await service.ask([{ ...refund, hitsAddend: 20 }]), ['OK', 'OK 10/YEAR 10']);
    assert.deepEqual(await service.ask([{ ...refund, entries: 'many=new' }]), [
      'OK',
      'OK 10/YEAR 10',
    ]);
    assert.equal(await redis.cli('keys', 'd_many_new_*'), '');
  });

  it('allows what has no limit', async () => {
    assert.deepEqual(await service.ask(['other=a', 'free=a']), ['OK', 'OK 0', 'OK 4294967295']);
    assert.deepEqual(await service.ask(['plain=a'], { domain: 'other' }), ['OK', 'OK 0']);
  });

  it('applies the limit of a descriptor instead of the configuration', async () => {
    const limit = { requestsPerUnit: 2, unit: 'YEAR' } as const;
    assert.deepEqual(await service.ask([{ entries: 'shadow=a', limit }]), ['OK', 'OK 2/YEAR 1']);
    assert.deepEqual(await service.ask([{ entries: 'shadow=a', limit }]), ['OK', 'OK 2/YEAR 0']);
    assert.deepEqual(await service.ask([{ entries: 'shadow=a', limit }]), [
      'OVER_LIMIT',
      'OVER_LIMIT 2/YEAR 0',
    ]);
    assert.deepEqual(await service.ask([{ entries: 'other=a', limit }], { domain: 'other' }), [
      'OK',
      'OK 0',
    ]);
    await assert.rejects(
      service.ask([{ entries: 'plain=a', limit: { requestsPerUnit: 1, unit: 'UNKNOWN' } }]),
      /the limit of a descriptor has no valid unit/,
    );
  });

  it('ignores limits that another limit replaces', async () => {
    assert.deepEqual(await service.ask(['named=a', 'better=a']), [
      'OK',
      'OK 0',
      'OK 5/YEAR best 4',
    ]);
    assert.deepEqual(await service.ask(['free=a', 'named=a']), ['OK', 'OK 4294967295', 'OK 0']);
    assert.deepEqual(await service.ask(['named=a']), ['OK', 'OK 2/YEAR base 1']);
  });

  it('reports when the window ends', async () => {
    const askedAt = systemClock.now();
    const [status] = (await service.response(['long=a'])).messages(2);
    assert.equal(status?.messages(2)[0]?.messages(4)[0]?.number(1), 10n);
    const seconds = Number(status.messages(4)[0]?.number(1));
    assertEndOfWindow(seconds, 864_000, askedAt);
  });

  it('does not enforce limits in shadow mode', async () => {
    assert.deepEqual(await service.ask(['shadow=b']), ['OK', 'OK 1/YEAR 0']);
    assert.deepEqual(await service.ask(['shadow=b']), ['OK', 'OK 1/YEAR 0 shadow']);
  });

  it('denies a request if all quotas are used up', async () => {
    assert.deepEqual(await service.ask(['quota=a', 'other=a']), ['OK', 'OK 1/YEAR 0', 'OK 0']);
    assert.deepEqual(await service.ask(['quota=a', 'quota=b']), [
      'OK',
      'OVER_LIMIT 1/YEAR 0',
      'OK 1/YEAR 0',
    ]);
    assert.equal(
      (await service.ask(['quota=a', 'quota=b', 'other=a', 'plain=q']))[0],
      'OVER_LIMIT',
    );
    assert.equal((await service.ask(['quota=c', 'never=a']))[0], 'OVER_LIMIT');
  });

  it('takes the descriptors of a model for one quota', async () => {
    const [model, tenant] = ['model_name_override=m', 'model_name_override=m,tenant=t'];
    assert.equal((await service.ask([model, tenant]))[0], 'OK');
    assert.deepEqual(await service.ask([model, tenant]), [
      'OVER_LIMIT',
      'OVER_LIMIT 1/YEAR 0',
      'OK 3/YEAR 1',
    ]);
    assert.equal((await service.ask([model, tenant, 'model_name_override=other']))[0], 'OK');
  });

  it('reports invalid requests', async () => {
    const code = status.UNKNOWN;
    const empty = { code, details: 'rate limit domain must not be empty' };
    await assert.rejects(service.ask(['plain=a'], { domain: '' }), empty);
    await assert.rejects(service.ask([]), {
      code,
      details: 'rate limit descriptor list must not be empty',
    });
  });

  it('answers JSON', async () => {
    const body = {
      domain: 'd',
      hits_addend: 2,
      descriptors: [
        { entries: [{ key: 'named', value: 'j' }] },
        {
          entries: [{ key: 'x', value: 'j' }],
          limit: { requestsPerUnit: 5, unit: 4 },
          hitsAddend: '0',
        },
        { entries: [{ key: 'other_key', value: 'j' }], isNegativeHits: true },
      ],
    };
    const reply = await service.json(body);
    const text = reply
      .text()
      .replace(/\d+s/g, '9s')
      .replace(/"\d{3,}"/, '"9"');
    assert.equal(reply.status, 200);
    assert.deepEqual(JSON.parse(text), {
      overallCode: 'OK',
      statuses: [
        {
          code: 'OK',
          currentLimit: { name: 'base', requestsPerUnit: 2, unit: 'YEAR' },
          durationUntilReset: '9s',
        },
        {
          ...{ code: 'OK', currentLimit: { requestsPerUnit: 5, unit: 'DAY' } },
          ...{ limitRemaining: 5, durationUntilReset: '9s' },
        },
        { code: 'OK' },
      ],
      responseHeadersToAdd: [
        { key: 'RateLimit-Limit', value: '2' },
        { key: 'RateLimit-Remaining', value: '0' },
        { key: 'RateLimit-Reset', value: '9' },
      ],
    });
    assert.equal((await service.json(body)).status, 429);
  });

  it('rejects invalid JSON', async () => {
    const descriptors = [{ entries: [{ key: 'plain', value: 'x' }] }];
    const withLimit = (limit: object): object => ({
      domain: 'd',
      descriptors: [{ ...descriptors[0], limit }],
    });
    const bodies = [
      ...[
        '',
        'null',
        '5',
        '{',
        '[]',
        '{}',
        { domain: 'd' },
        { domain: 'd', descriptors: [] },
        { descriptors },
      ],
      ...[-1, 1.5, 'x', '1e999'].map((hitsAddend) => ({ domain: 'd', descriptors, hitsAddend })),
      ...['DECADE', 0, 9, 1.5].map((unit) => withLimit({ requestsPerUnit: 1, unit })),
      ...[7, true, {}, ['x']].map((value) => ({
        domain: 'd',
        descriptors: [{ entries: [{ key: 'plain', value }] }],
      })),
      // Also unknown fields.
      ...[
        { domain: 'd', descriptors, hits: 1 },
        withLimit({ requestsPerUnit: 1, unit: 'DAY', name: 'x' }),
      ],
      { domain: 'd', descriptors: [{ ...descriptors[0], hits_added: 5 }] },
    ];
    for (const body of bodies) {
      const reply = await service.json(body);
      assert.deepEqual([reply.status, reply.text()], [400, 'Bad Request\n'], JSON.stringify(body));
    }
  });

  it('counts invalid Unicode, because Envoy allows a request after an error', async () => {
    const entry = writeMessage([
      [1, 'plain'],
      [2, Buffer.from('u\xff', 'latin1')],
    ]);
    const message = writeMessage([
      [1, 'd'],
      [2, writeMessage([[1, entry]])],
    ]);
    const method = '/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit';
    const json = { domain: 'd', descriptors: [{ entries: [{ key: 'plain', value: 'u\ud800' }] }] };

    assert.equal(codeOf(await service.call(method, message)), 'OK');
    assert.equal((await service.json(json)).status, 200);
    assert.equal(codeOf(await service.call(method, message)), 'OVER_LIMIT');
    assert.equal((await service.json(json)).status, 429);
  });

  it('denies a cost that does not fit into 32 bits', async () => {
    const denied = ['OVER_LIMIT', 'OVER_LIMIT 10/YEAR 0'];
    assert.deepEqual(await service.ask(['many=costly'], { hits: 2 ** 32 }), denied);
  });

  it('counts the units on both sides of each threshold', async () => {
    for (let i = 0; i < 4; i++) await service.ask(['steps=a'], { hits: 3 });
    await service.ask([{ entries: 'steps=a', hitsAddend: 3, isRefund: true }]);
    const text = (await request({ port: service.adminPort, path: '/metrics' })).text();
    const lines = text.matchAll(
      /^ratelimit_service_rate_limit_(\w+)\{domain="d",key1="steps".*\} (\d+)$/gm,
    );
    const counts = Object.fromEntries([...lines].map(([, name, count]) => [name, Number(count)]));
    assert.deepEqual(counts, {
      total_hits: 12,
      over_limit: 2,
      near_limit: 2,
      within_limit: 9,
      shadow_mode: 0,
    });
  });

  it('counts long values under their hash, and cuts them in metrics', async () => {
    const start = `detailed=${'1'.repeat(2_000_000)}`;
    assert.equal((await service.ask([`${start}a`]))[0], 'OK');
    assert.equal((await service.ask([`${start}b`]))[0], 'OK');
    assert.equal((await service.ask([`${start}a`]))[0], 'OVER_LIMIT');

    await eventually('Redis has both counters', async () => {
      assert.match(
        await redis.cli('keys', 'd_detailed_1*'),
        /^(?:d_detailed_1{117}_sha256_\w{64}_\d+\n?){2}$/,
      );
      return true;
    });
    const text = (await request({ port: service.adminPort, path: '/metrics' })).text();
    const lines = text.match(/total_hits\{domain="d",key1="detailed_1.*/g);
    assert.deepEqual(lines, [
      `total_hits{domain="d",key1="detailed_${'1'.repeat(256)}…",key2=""} 3`,
    ]);
  });

  it('keeps the keys of the reference for values of the size of a JWT', async () => {
    const value = 'j'.repeat(4_000);
    await service.ask([`plain=${value}`]);
    await eventually(
      'Redis has the counter',
      async () => (await redis.cli('keys', `d_plain_${value}_*`)) !== '',
    );
  });

  it('denies calls too large to count, because Envoy allows them after an error', async () => {
    const many = (count: number): readonly string[] =>
      Array.from({ length: count }, (_, i) => `many=n${i}`);
    assert.equal((await service.ask(many(1_000))).length, 1 + 1_000);

    const tooLarge = [
      many(1_001),
      many(50_000),
      [many(11_000).join()],
      [`many=${'x'.repeat(4_200_000)}`],
    ];
    for (const descriptors of tooLarge) {
      assert.deepEqual(await service.ask(descriptors), ['OVER_LIMIT']);
      const json = descriptors.map((text) => ({
        entries: described(text).entries.map(([key, value]) => ({ key, value })),
      }));
      assert.equal((await service.json({ domain: 'd', descriptors: json })).status, 429);
    }
    await eventually('the reason is logged', () =>
      service.app.stdout().includes('more than 1000 descriptors'),
    );
  });

  it('rejects posts of pages on other sites', async () => {
    const body = JSON.stringify({
      domain: 'd',
      descriptors: [{ entries: [{ key: 'plain', value: 'site' }] }],
    });
    const post = async (headers: Record<string, string>, path = '/json'): Promise<number> =>
      (await request({ port: service.port, method: 'POST', path, headers, body })).status;
    for (const headers of [
      { origin: 'https://evil.example' },
      { origin: 'null' },
      { 'sec-fetch-site': 'cross-site' },
      { 'sec-fetch-site': 'same-site' },
      {
        origin: 'http://rebound.example',
        host: 'rebound.example',
        'sec-fetch-site': 'same-origin',
      },
    ]) {
      assert.equal(await post(headers), 403, JSON.stringify(headers));
      assert.equal(
        await post(headers, '/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit'),
        403,
      );
    }
    // Like curl -d.
    assert.equal(await post({ 'content-type': 'application/x-www-form-urlencoded' }), 200);
    assert.equal(await post({ origin: `http://127.0.0.1:${service.port}` }), 200);
  });

  it('counts its first configuration', async () => {
    const text = (await request({ port: service.adminPort, path: '/metrics' })).text();
    assert.match(text, /^ratelimit_service_config_load_success 1$/m);
  });

  it('answers health checks', async () => {
    const check = (name: string): Promise<Message> =>
      service.call('/grpc.health.v1.Health/Check', writeMessage([[1, name]]));
    for (const name of ['', 'ratelimit']) assert.equal((await check(name)).number(1), 1n);
    await assert.rejects(check('other'), { code: status.NOT_FOUND });
    await assert.rejects(service.call('/grpc.health.v1.Health/Watch', Buffer.of()), {
      code: status.UNIMPLEMENTED,
    });
    const reply = await request({ port: service.port, path: '/healthcheck' });
    assert.deepEqual([reply.status, reply.text()], [200, 'OK']);
  });

  it('logs that Redis does not permit its counters', async (t) => {
    await redis.cli('ACL', 'SETUSER', 'eve', 'on', '>pw', '~sluice:*', '+@all');
    t.after(() => redis.cli('ACL', 'DELUSER', 'eve'));
    await using other = await Service.start({ url: redis.url.replace('//', '//eve:pw@') });
    const logged = (text: string): Promise<unknown> =>
      eventually(
        text,
        async () => (await other.ask(['plain=eve'])) && other.app.stdout().includes(text),
      );
    await logged(
      '"reason":"redis: missing permission for the keys (NOPERM): ' +
        'see docs/guides/replace-envoys-rate-limit-service.md"',
    );
    await redis.cli('ACL', 'SETUSER', 'eve', '~d_*');
    await logged('redis: counting works');
  });

  it('is not healthy without limits if it requires them', async () => {
    await using other = await Service.start(redis, { requireConfig: true }, '');
    assert.equal((await request({ port: other.port, path: '/healthcheck' })).status, 500);
    assert.equal((await other.call('/grpc.health.v1.Health/Check', Buffer.of())).number(1), 2n);
  });

  it('never denies with mode: shadow', async () => {
    await using other = await Service.start(redis, { mode: 'shadow' });
    assert.deepEqual(await other.ask(['never=s']), ['OK', 'OVER_LIMIT 0/YEAR 0']);
    assert.deepEqual(await other.ask(new Array(1_001).fill('never=s')), ['OK']);
  });

  it('takes all limits for quotas with mode: quota', async () => {
    await using other = await Service.start(redis, { mode: 'quota' });
    assert.equal((await other.ask(['never=s', 'plain=s']))[0], 'OK');
    assert.equal((await other.ask(['never=s']))[0], 'OVER_LIMIT');
  });

  it('sends headers of the limit that denies, or is closest to it', async () => {
    const headers = async (
      ...descriptors: readonly string[]
    ): Promise<Readonly<Record<string, string>>> => {
      const response = await service.response(descriptors);
      return Object.fromEntries(
        response.messages(3).map((header) => [header.text(1), header.text(2)]),
      );
    };
    const { 'RateLimit-Reset': reset, ...others } = await headers('many=h', 'plain=h', 'better=h');
    assert.deepEqual(others, { 'RateLimit-Limit': '2', 'RateLimit-Remaining': '1' });
    assert.ok(Number(reset) > 0);
    await headers('plain=h');
    assert.equal((await headers('never=h', 'plain=h', 'quota=h'))['RateLimit-Limit'], '2');
    assert.deepEqual(await headers('other=h', 'free=h'), {});
  });
});
