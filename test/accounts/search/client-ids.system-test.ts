/** The ID that Sluice shows for a client works wherever an operator can name that client. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import type { RequestOptions } from 'node:https';
import { get } from 'node:https';
import { after, before, describe, it } from 'node:test';
import type { SearchResult } from '../../../src/accounts/search/search-schema.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Issuer } from '../../support/stand-ins/issuer.ts';
import { startIssuer } from '../../support/stand-ins/issuer.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

interface Client {
  readonly source: string;
  readonly value: string;
  /** The value in IDs. The default is its hash. */
  readonly shown?: string;
  /** Other sources under which operators can write the same client. */
  readonly aliases?: readonly string[];
  /** An earlier alternative whose counter and tag the source shares. */
  readonly sharesWith?: string;
}

const CLIENT_IP = '192.0.2.7';

const CLIENTS: readonly Client[] = [
  { source: 'ip', value: CLIENT_IP, shown: CLIENT_IP },
  { source: 'header:x-tenant', value: 'acme a=b' },
  { source: 'header:x-api-key', value: 'first-secret', aliases: ['credential'] },
  {
    source: 'query:api_key',
    value: 'second-secret',
    aliases: ['credential', 'header:x-api-key'],
    sharesWith: 'header:x-api-key',
  },
  { source: 'query:tenant', value: 'globex' },
  { source: 'cookie:__Secure-next-auth.session-token', value: 'third-secret' },
  { source: 'jwt:sub', value: 'ip=192.0.2.7', shown: 'ip%3D192.0.2.7' },
  { source: 'jwt:sub', value: 'a'.repeat(60), shown: 'a'.repeat(60) },
  { source: 'jwt:sub', value: 'a'.repeat(65) },
  { source: 'jwt@partner:sub', value: 'b'.repeat(60), shown: 'b'.repeat(60) },
  { source: 'certificate', value: 'acme,inc', shown: 'CN%3Dacme\\%2Cinc' },
];

/** The alternatives that precede a source in each position. No client sends them. */
const POSITIONS = [[], ['header:x-other'], ['jwt:other', 'cookie:other']];

const CASES = CLIENTS.flatMap((client, i) =>
  POSITIONS.map((earlier, position) => {
    const { source, value, aliases = [], sharesWith = source } = client;
    const shown = client.shown ?? hashText(encodeURIComponent(value));
    return {
      ...client,
      shown,
      limit: `limit-${i}-${position}`,
      key: [...new Set([...earlier, sharesWith, source, 'ip'])].join('|'),
      listed: position === 0 ? shown : `${sharesWith}=${shown}`,
      ids: [source, ...aliases].map((each) => `${each}=${shown}`),
    };
  }),
);

const ONE_REQUEST = { rate: '1/1mo', calendar: MID_MONTH };

/** Each limit has a route of its name. Each ID of a case also has a limit that overrides it. */
const LIMITS: Record<string, object> = {
  star: { ...ONE_REQUEST, key: 'jwt:sub' },
  lookalike: { ...ONE_REQUEST, key: 'jwt:sub|ip' },
  parts: { ...ONE_REQUEST, key: ['jwt:sub|header:x-api-key', 'method'] },
  'long-parts': { ...ONE_REQUEST, key: ['jwt:sub|header:x-api-key', 'header:host', 'path'] },
};
for (const { limit, key, ids } of CASES) {
  LIMITS[limit] = { ...ONE_REQUEST, key };
  for (const [i, id] of ids.entries()) {
    LIMITS[`${limit}-override-${i}`] = {
      ...ONE_REQUEST,
      key,
      overrides: [{ key: id, deny: true }],
    };
  }
}

describe('the ID of a client', () => {
  const stack = new AsyncDisposableStack();
  let certificates: Certificates;
  let main: Issuer;
  let partner: Issuer;
  let app: RunningApp;

  before(async () => {
    certificates = await createCertificates();
    stack.defer(() => certificates.remove());
    main = stack.use(await startIssuer());
    partner = stack.use(await startIssuer());
    const redis = stack.use(await startRedis());
    const { cert, key, ca } = certificates;
    app = stack.use(
      await startInProcess({
        tls: { certificates: [{ cert, key }], clientCa: ca, clientAuth: 'optional' },
        jwt: { ...main.jwt, otherIssuers: { partner: partner.jwt } },
        redis: { url: redis.url, timeout: PATIENCE },
        // Only a trusted proxy can send a value that is exempt but no credential.
        trustedProxies: ['127.0.0.1'],
        log: { access: 1 },
        routes: Object.keys(LIMITS).map((name) => ({
          match: { path: `/${name}` },
          respond: {},
          limits: [name],
        })),
        limits: LIMITS,
      }),
    );

    // The usage of an IP address is listed only if the address is a customer.
    await call('PUT', `/v1/customers/ip=${CLIENT_IP}`, {});
    // All clients use their quota now, so that the tests wait only once for the usage list.
    for (const client of CASES) {
      assert.equal(await statusOf(await requestOf(client, client.limit)), 200, client.key);
    }
  });
  after(() => stack.disposeAsync());

  async function call<T>(method: string, path: string, body?: object): Promise<T> {
    const headers = { 'content-type': 'application/json' };
    const content = body && { headers, body: JSON.stringify(body) };
    const reply = await request({ port: app.adminPort, method, path, ...content });
    assert.equal(reply.status, 200, `${method} ${path}: ${reply.text()}`);
    return reply.json() as T;
  }

  async function requestOf(client: Client, limit: string): Promise<RequestOptions> {
    const { path: query = '', ...options } = await credentialsOf(client);
    const headers = { ...options.headers, 'x-forwarded-for': CLIENT_IP };
    return { ...options, headers, path: `/${limit}${query}` };
  }

  async function credentialsOf({ source, value }: Client): Promise<RequestOptions> {
    const [kind, name = ''] = source.split(':');
    if (kind === 'ip') return {};
    if (kind === 'header') return { headers: { [name]: value } };
    if (kind === 'cookie') return { headers: { cookie: `${name}=${value}` } };
    if (kind === 'query') return { path: `?${name}=${value}` };
    if (kind === 'certificate') {
      const { cert, key } = await certificates.issue(value, 'DNS:client.test');
      return { cert: readFileSync(cert), key: readFileSync(key) };
    }

    const jwt = await (kind === 'jwt' ? main : partner).sign({ [name]: value });
    return { headers: { authorization: `Bearer ${jwt}` } };
  }

  async function statusOf(options: RequestOptions): Promise<number | undefined> {
    const ca = readFileSync(certificates.ca);
    const sent = get({ host: '127.0.0.1', port: app.port, ca, ...options });
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    await once(response.resume(), 'end');
    return response.statusCode;
  }

  /** Returns the only key of a limit, as the top keys, the access log and the usage list show it. */
  async function listedKeys(limit: string): Promise<unknown[]> {
    type Lists = Record<string, { key: string }[]>;
    const firstOf = (list: string, path: string) =>
      eventually(`${path} has a key`, async () => (await call<Lists>('GET', path))[list]?.[0]?.key);
    const logged = () =>
      logLines(app)
        .map((line) => (line['usage'] as Record<string, { key: string }> | undefined)?.[limit]?.key)
        .find((key) => key !== undefined);
    return [
      await firstOf('requested', `/v1/top?limit=${limit}`),
      await eventually('the request is logged', logged),
      await firstOf('usage', `/v1/limits/${limit}/usage`),
    ];
  }

  /** Returns the key and the remaining quota of each counter that a search finds. */
  async function search(text: string, limit: string): Promise<unknown[]> {
    const { matches } = await call<SearchResult>('POST', '/v1/search', { text, limit });
    const quotas = matches.flatMap((match) => match.quotas ?? []);
    return quotas.map(({ key, counters }) => [key, counters[0]?.remaining]);
  }

  async function statusWithRecord(path: string, record: object, client: RequestOptions) {
    await call('PUT', path, record);
    const status = await statusOf(client);
    await call('DELETE', path);
    return status;
  }

  for (const { limit, key, listed, ids, ...client } of CASES) {
    it(`works for ${ids[0]} under ${key}`, async () => {
      const sent = await requestOf(client, limit);
      assert.deepEqual(await listedKeys(limit), [listed, listed, listed]);

      for (const [i, id] of ids.entries()) {
        const inUrl = encodeURIComponent(id);
        const override = `/v1/limits/${limit}/overrides/${inUrl}`;
        assert.deepEqual(await search(id, limit), [[listed, 0]], id);
        assert.equal(await statusWithRecord(`/v1/blocked/${inUrl}`, {}, sent), 403, id);
        assert.equal(await statusWithRecord(`/v1/exempt/${inUrl}`, {}, sent), 200, id);
        assert.equal(await statusWithRecord(override, { unlimited: true }, sent), 200, id);
        assert.equal(await statusOf(await requestOf(client, `${limit}-override-${i}`)), 403, id);
        assert.equal(await statusOf(sent), 429, id);

        await call('DELETE', `/v1/limits/${limit}/keys/${inUrl}?exact=true`);
        assert.deepEqual([await statusOf(sent), await statusOf(sent)], [200, 429], id);
      }

      if (client.shown.startsWith('sha256=')) {
        assert.deepEqual(await search(client.shown, limit), [[listed, 0]]);
        const shortened = { text: client.shown.slice(0, -1), limit };
        assert.equal(
          (await call<SearchResult>('POST', '/v1/search', shortened)).selected,
          undefined,
        );
        assert.deepEqual(await search(`${shortened.text}-`, limit), []);
        assert.ok(!app.stdout().includes(client.value), 'the log hides the value');
      }
    });
  }

  it('can have %2A for a literal * in an override', async () => {
    const sent = await requestOf({ source: 'jwt:sub', value: 'a*b' }, 'star');
    const path = `/v1/limits/star/overrides/${encodeURIComponent('jwt:sub=a%2Ab')}`;

    assert.equal(await statusWithRecord(path, { deny: true }, sent), 403);
  });

  it('does not reset the IP address that its value looks like', async () => {
    const user = await requestOf({ source: 'jwt:sub', value: CLIENT_IP }, 'lookalike');
    const visitor = await requestOf({ source: 'ip', value: CLIENT_IP }, 'lookalike');
    assert.deepEqual([await statusOf(user), await statusOf(visitor)], [200, 200]);

    await call('DELETE', `/v1/limits/lookalike/keys/jwt:sub=${CLIENT_IP}`);
    assert.deepEqual([await statusOf(user), await statusOf(visitor)], [200, 429]);
  });

  it('resets a key with several parts, even if it is hashed as a whole', async () => {
    for (const limit of ['parts', 'long-parts']) {
      const sent = await requestOf({ source: 'header:x-api-key', value: 'abc' }, limit);
      assert.deepEqual([await statusOf(sent), await statusOf(sent)], [200, 429]);

      const [listed] = await listedKeys(limit);
      await call('DELETE', `/v1/limits/${limit}/keys/${encodeURIComponent(String(listed))}`);
      assert.equal(await statusOf(sent), 200);
    }
  });
});
