/** A blocked client gets a 403, whatever else it sends. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CidrSet } from '../../src/base/network/ip-address.ts';
import { responseToCaller } from '../../src/limiter/responses/response.ts';
import { hashText } from '../../src/request/keys/key-hash.ts';
import { AmbiguousField } from '../../src/request/limited-request.ts';
import { normalizeDescribed } from '../../src/request/normalized-request.ts';
import { TrustedProxies } from '../../src/request/trusted-proxies.ts';
import type { FactParts } from '../support/instances/limiter.ts';
import { facts } from '../support/instances/limiter.ts';
import { idOf, setup, statusOf } from './caller-setup.ts';

describe('blocked clients', () => {
  it('learn when the last of their blocks ends, unless one is permanent', async () => {
    const { clock, records, find } = setup({ block: ['203.0.113.9'] });
    const after = (ms: number): string => new Date(clock.now() + ms).toISOString();
    const expires = after(600_000);
    await records.put([
      { kind: 'block', client: 'ip=203.0.113.0/24', value: { expires: after(60_000) } },
      { kind: 'block', client: 'ip=203.0.113.7', value: { expires } },
      { kind: 'block', client: 'ip=203.0.113.8', value: {} },
    ]);
    const decide = async (clientIp: string) => {
      const { refusal } = await find({ ip: clientIp });
      assert.ok(refusal);
      return responseToCaller(refusal);
    };

    clock.advance(500);
    const { response, headers } = await decide('203.0.113.7');
    assert.deepEqual(headers, ['Retry-After', '600']);
    assert.equal(response?.status, 403);
    assert.equal(response.detail, `This client is blocked until ${expires}.`);
    assert.equal(JSON.parse(response.body).expires, expires);

    assert.deepEqual((await decide('203.0.113.1')).headers, ['Retry-After', '60']);
    assert.deepEqual((await decide('203.0.113.8')).headers, []);
    assert.deepEqual((await decide('203.0.113.9')).headers, []);
  });

  it('get a 403, whatever else they send', async () => {
    const { status } = setup({
      block: ['203.0.113.0/24', '2001:db8::/32', '192.0.2.9', 'header:x-api-key=stolen'],
    });
    const blocked: FactParts[] = [
      { ip: '203.0.113.7', headers: { 'x-api-key': 'mine' } },
      { ip: '2001:db8:1::1' },
      { ip: '192.0.2.9' },
      { headers: { 'x-api-key': 'stolen' } },
      { headers: { authorization: 'Bearer stolen', 'x-api-key': 'mine' } },
      { query: { access_token: 'stolen' } },
    ];
    for (const parts of blocked) assert.equal(await status(parts), 403, JSON.stringify(parts));
    const others: FactParts[] = [
      { ip: '203.0.114.7' },
      { ip: '2001:db9::1' },
      { headers: { 'x-api-key': 'mine' } },
    ];
    for (const parts of others) assert.equal(await status(parts), undefined, JSON.stringify(parts));
  });

  it('are blocked at run time until the record expires or is deleted', async () => {
    const { clock, records, status } = setup();
    const ip = '198.51.100.7';
    const expires = new Date(clock.now() + 3_600_000).toISOString();
    await records.put([
      { kind: 'block', client: idOf('198.51.100.0/24'), value: { expires } },
      { kind: 'block', client: idOf('jwt:sub=42'), value: {} },
      { kind: 'block', client: idOf(`header:authorization=${hashText('K')}`), value: {} },
    ]);
    assert.equal(await status({ ip }), 403);
    assert.equal(
      await status({ headers: { authorization: 'Bearer K' } }),
      403,
      'by the hash that the dashboard shows',
    );
    clock.advance(3_600_000);
    assert.equal(await status({ ip }), undefined);
    await records.put([{ kind: 'block', client: idOf(ip), value: {} }]);
    assert.equal(await status({ ip }), 403);
    await records.put([{ kind: 'block', client: idOf(ip), value: null }]);
    assert.equal(await status({ ip }), undefined);
  });

  it('override exemptions, and headers only exempt requests of trusted proxies', async () => {
    const { find } = setup({
      block: ['192.0.2.1'],
      exempt: ['192.0.2.0/24', 'header:user-agent=probe'],
    });
    assert.deepEqual(
      [(await find({ ip: '192.0.2.1' })).isExempt, (await find({ ip: '192.0.2.2' })).isExempt],
      [false, true],
    );
    const probe = { ip: '10.0.0.1', headers: { 'user-agent': 'probe' } };
    assert.equal((await find(probe)).isExempt, true);
    assert.equal((await find({ ...facts(probe), isPeerTrusted: false })).isExempt, false);
  });

  it('are found by each of several user agents, without a 400', async () => {
    for (const blocked of ['Scraper/*', 'Scraper/1']) {
      const { find } = setup({ block: [`header:user-agent=${blocked}`] });
      const statusWith = async (...agents: string[]) => {
        const fields = agents.flatMap((agent) => ['user-agent', agent]);
        const described = { method: 'GET', target: '/', fields, peer: '192.0.2.1' };
        const noProxies = new TrustedProxies(new CidrSet([]), 'x-forwarded-for');
        return statusOf(await find(normalizeDescribed(described, noProxies)));
      };

      assert.equal(await statusWith('App/2', 'okhttp/4'), undefined, blocked);
      assert.equal(await statusWith('Scraper/1', 'okhttp/4'), 403, blocked);
      assert.equal(await statusWith('x'.repeat(2_000), 'Scraper/1'), 403, blocked);
    }
  });

  it('cannot hide a credential by sending two', async () => {
    const { find } = setup({ block: ['header:x-api-key=stolen'] });
    const header = (): never => {
      throw new AmbiguousField('Send one.');
    };
    assert.equal(statusOf(await find({ ...facts(), header })), 400);
  });
});
