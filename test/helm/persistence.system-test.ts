/** A release whose customers or long quotas depend on volumes must say whether it wants them. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { config, render, renderedConfig, tryRender } from '../support/helm/chart.ts';

const REFUSAL = /persistence\.enabled: is required, because without Redis, a restart of all pods/;

function withLimit(more: object): object {
  return config({ limits: { 'per-client': { key: 'ip', rate: '9/1m', ...more } } });
}

it('customers and long quotas without Redis need a value for persistence.enabled', async () => {
  for (const lasting of [
    config({ customers: 'header:x-api-key' }),
    withLimit({ key: 'header:x-api-key', plans: { pro: { rate: '99/1m' } } }),
    withLimit({ rate: ['1/s', '9/24h'] }),
    withLimit({ rate: '9/mo' }),
    withLimit({ overrides: [{ key: '10.0.0.1', rate: '9/1w' }] }),
  ]) {
    const { stderr } = await tryRender({ values: { config: lasting } });
    assert.match(stderr, REFUSAL, JSON.stringify(lasting));
  }
});

it('the chart sets no startupTimeout, so that a pod waits for its customers', async () => {
  const values = { config: config({ customers: 'header:x-api-key' }), redis: { enabled: true } };
  const file = renderedConfig(await render({ values }));
  assert.match(file, /customers/);
  assert.doesNotMatch(file, /startupTimeout/);
});

it('all other releases are a Deployment without that value', async () => {
  const daily = withLimit({ rate: '9/1d' });
  for (const values of [
    { config: withLimit({ rate: ['9/23h', '9/100ms'] }) },
    { config: withLimit({ rate: '9/1d', sharing: 'mesh' }) },
    { config: { ...daily, data: '/own-volume' } },
    { config: daily, redis: { enabled: true } },
    { config: daily, persistence: { enabled: false } },
  ]) {
    assert.ok((await render({ values })).has('Deployment'), JSON.stringify(values));
  }
});
