/** `GET /v1/limits/{limit}/overrides`. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { startShop } from '../../support/instances/shop.ts';

const PATH = '/v1/limits/api/overrides';

function startWithOverrides(overrides: readonly object[]) {
  return startShop({
    routes: [{ respond: {}, limits: ['api', 'other'] }],
    limits: {
      api: { key: 'header:x-api-key|ip', rate: '1/1m', overrides },
      other: { key: 'ip', rate: '1/1m' },
    },
  });
}

describe('the list of overrides', () => {
  it('has the entries of the file and the records of its limit, without credentials', async () => {
    await using instance = await startWithOverrides([
      { key: 'c2VjcmV0==', unlimited: true },
      { key: 'header:x-api-key=stolen', deny: true },
      { key: 'partner-*', rate: '5/1m' },
      { key: 'ip=10.0.0.0/8', unlimited: true },
    ]);
    await instance.admin('PUT', `${PATH}/secret`, { unlimited: true });
    await instance.admin('PUT', '/v1/limits/other/overrides/192.0.2.7', { unlimited: true });

    assert.deepEqual((await instance.admin('GET', PATH)).json(), {
      overrides: [
        { key: hashText('c2VjcmV0%3D%3D'), source: 'file', unlimited: true },
        { key: hashText('stolen'), source: 'file', deny: true },
        { key: hashText('partner-*'), pattern: true, source: 'file', rate: ['5/1m'] },
        { key: 'ip=10.0.0.0/8', source: 'file', unlimited: true },
        { key: hashText('secret'), unlimited: true },
      ],
    });
    assert.equal((await instance.admin('DELETE', `${PATH}/${hashText('secret')}`)).status, 200);
    assert.equal((await instance.admin('GET', '/v1/limits/typo/overrides')).status, 404);
  });

  it('continues on a second page after 1,000 records', async () => {
    await using instance = await startWithOverrides([{ key: 'in-file', unlimited: true }]);
    for (let i = 0; i <= 1_000; i++) await instance.admin('PUT', `${PATH}/${i}`, { deny: true });

    const { next } = (await instance.admin('GET', PATH)).json() as { next: string };
    const second = await instance.admin('GET', `${PATH}?after=${encodeURIComponent(next)}`);

    const last = Array.from({ length: 1_001 }, (_, i) => hashText(String(i)))
      .sort()
      .at(-1);
    assert.deepEqual(second.json(), { overrides: [{ key: last, deny: true }] });
  });
});
