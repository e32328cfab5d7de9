/** What a request costs if its client leaves before the limits have decided. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { request } from '../support/clients/http.ts';
import { RawClient } from '../support/clients/raw-http.ts';
import {
  END_HEADERS,
  END_STREAM,
  FRAMES,
  frame,
  headerBlock,
  PREFACE,
  uint32,
} from '../support/clients/raw-http2.ts';
import {
  logLines,
  startInProcess,
  startInProcessWithForwardAuth,
} from '../support/instances/app.ts';
import { metric } from '../support/instances/metrics.ts';
import { startRedis } from '../support/servers/redis.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import { eventually } from '../support/time/eventually.ts';
import { manualMonotonicClock } from '../support/time/manual-monotonic-clock.ts';

/** Of these requests, the first 16 find a free thread for their signature, and the others wait. */
const REQUESTS = 40;
const QUOTA = 1_000;
const CANCEL = 8;
const DESCRIPTION = {
  'x-forwarded-method': 'GET',
  'x-forwarded-host': 'a.example',
  'x-forwarded-uri': '/',
  'x-forwarded-for': '192.0.2.7',
};

/** Returns the start of an HTTP/2 connection that sends each token, and cancels at once. */
function canceledRequests(tokens: readonly string[]): string {
  const target = [':method', 'GET', ':scheme', 'http', ':authority', 'localhost', ':path', '/'];
  const fields = [...target, ...Object.entries(DESCRIPTION).flat()];
  let input = PREFACE + frame(FRAMES.settings, 0, 0, '');
  for (const [index, token] of tokens.entries()) {
    const stream = 2 * index + 1;
    const block = headerBlock([...fields, 'authorization', `Bearer ${token}`]);
    input += frame(FRAMES.headers, END_HEADERS | END_STREAM, stream, block);
    input += frame(FRAMES.reset, 0, stream, uint32(CANCEL));
  }
  return input;
}

for (const entry of ['the proxy', 'forward auth']) {
  for (const kind of ['valid', 'forged']) {
    test(`${entry} drops the check of a ${kind} token whose client has left`, async (t) => {
      await using issuer = await startIssuer();
      const config = {
        jwt: issuer.jwt,
        log: { access: 1 },
        routes: [{ respond: { status: 200 }, limits: ['user', 'address'] }],
        limits: {
          user: { key: 'jwt:sub|ip', rate: `${QUOTA}/1h` },
          address: { key: 'ip', rate: `${QUOTA}/1h` },
        },
      };
      // With a real clock, a slow machine could use up the work budget of the address.
      await using app = await startInProcessWithForwardAuth(config, manualMonotonicClock().clock);
      const port = entry === 'the proxy' ? app.port : app.forwardAuthPort;
      // The tokens differ, because a valid one needs no check once it is remembered.
      const signing = Array.from({ length: REQUESTS }, (_, i) => issuer.sign({ jti: `${i}` }));
      const tokens = (await Promise.all(signing)).map((valid) =>
        kind === 'valid' ? valid : valid.replace(/.{8}(?=.{8}$)/, 'AAAAAAAA'),
      );
      const used = async (limit: string, headers: object): Promise<number> => {
        const reply = await request({ port, headers: { ...DESCRIPTION, ...headers } });
        const item = new RegExp(`"${limit}";a=(\\d+)`).exec(reply.header('ratelimit') ?? '');
        return QUOTA - Number(item?.[1]) - 1;
      };

      const client = await RawClient.open(t, port);
      client.send(canceledRequests(tokens));
      const charges = (limit: string): Promise<number> =>
        metric(app.adminUrl, new RegExp(`^sluice_decisions_total.*limit="${limit}"`));
      await eventually('the address pays all', async () => (await charges('address')) === REQUESTS);

      const checked = await charges('user');
      assert.ok(checked < REQUESTS, `${checked} signatures were checked`);
      await eventually('the access log has each request of the proxy', () => {
        const logged = logLines(app).filter(({ status }) => status !== undefined);
        assert.equal(logged.length, entry === 'the proxy' ? REQUESTS : 0);
        return true;
      });
      // Anonymous clients at that address lose quota only to tokens that are known to be invalid.
      assert.equal(await used('user', {}), kind === 'valid' ? 0 : checked);
      client.socket.destroy();
    });
  }
}

// With `wait`, the waiting room returns the permit, and otherwise the exchange does.
for (const wait of [{}, { wait: '1m' }]) {
  test(`a permit that Redis grants too late returns, with ${JSON.stringify(wait)}`, async (t) => {
    await using redis = await startRedis();
    await using app = await startInProcess({
      redis: { url: redis.url, timeout: '10s' },
      routes: [{ respond: { status: 200 }, limits: ['permits'] }],
      limits: { permits: { key: 'global', algorithm: 'concurrency', max: 1, ...wait } },
    });
    const finished = (): Promise<number> => metric(app.adminUrl, /^sluice_requests_total/);

    redis.freeze();
    const client = await RawClient.open(t, app.port);
    client.socket.end('GET / HTTP/1.1\r\nHost: a\r\n\r\n');
    await eventually('the client has left', async () => (await finished()) === 1);
    redis.thaw();

    await eventually('the permit is free', async () => {
      return (await request({ port: app.port })).status === 200;
    });
  });
}
