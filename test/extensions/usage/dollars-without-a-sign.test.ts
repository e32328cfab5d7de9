/** For a budget in money, a plain number means millionths, so each entrance refuses `20.00`. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { teamId } from '../../../src/customers/records/team-id.ts';
import { request } from '../../support/clients/http.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop, unitsOf } from './usage-shop.ts';

const BUDGET = { rate: '$50/1mo', cost: 'llm-price' };

async function start(settings: object) {
  const shop = await startShop(settings);
  await shop.records.put([{ kind: 'team', client: teamId('acme'), value: { name: 'acme' } }]);
  const { host, port } = new URL(shop.url);
  return {
    ...shop,
    adjust(args: string, input = '') {
      const words = `usage adjust --limit quota --id a --reason r --admin ${host} ${args}`;
      return runInProcess(words.split(' '), { env: { SLUICE_ADMIN_TOKEN: '' }, input });
    },
    /** Sends each value as it is written. */
    send(...values: string[]) {
      const rows = values.map(
        (units, i) => `{"client":"acme","id":"${i}","reason":"\\"units\\":1.0","units": ${units}}`,
      );
      return request({
        port: Number(port),
        method: 'POST',
        path: '/v1/limits/quota/usage/adjustments',
        headers: { 'content-type': 'application/json' },
        body: `{"adjustments":[${rows}]}`,
      });
    },
  };
}

describe('units with a decimal point and without a dollar sign', () => {
  it('are refused for a budget in a flag, in a file and in the API', async () => {
    await using shop = await start(BUDGET);
    const flag = await shop.adjust('acme --units 20.00');
    assert.equal(flag.code, 1);
    assert.match(flag.stderr, /look like dollars.*'\$20\.00'/);

    const file = await shop.adjust('--file -', 'client,units,id\nacme,$1.00,x\nacme,20.00,y\n');
    assert.equal(file.code, 1);
    assert.match(file.stderr, /row 3: acme: the units look like dollars/);

    for (const units of ['"20.00"', '20.00', '20.0', '-20.00']) {
      const reply = await shop.send('5', units);
      assert.equal(reply.status, 400, units);
      assert.match(reply.text(), /adjustments\[1\]: the units look like dollars/);
    }
    assert.deepEqual(unitsOf(await shop.list()), []);

    assert.equal((await shop.send('"$20.00"', '20', '"3"')).status, 200);
    assert.deepEqual(unitsOf(await shop.list()), [20_000_023]);
  });

  it('are a whole number for any other limit', async () => {
    await using shop = await start({});
    assert.equal((await shop.send('"20.00"', '3.0')).status, 200);
    assert.deepEqual(unitsOf(await shop.list()), [23]);
  });
});
