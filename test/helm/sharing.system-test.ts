/** How the chart configures sharing between instances, and where secrets come from and go. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parse } from 'yaml';
import type { Rendered } from '../support/helm/chart.ts';
import {
  at,
  CHART,
  config,
  container,
  list,
  render,
  renderedConfig,
} from '../support/helm/chart.ts';

const limits = (sharing: string): object => ({
  limits: { 'per-client': { key: 'ip', rate: '100/1m', sharing } },
});
const annotations = (rendered: Rendered): unknown =>
  at(rendered.one('Deployment', '-sluice'), 'spec', 'template', 'metadata', 'annotations');
const envOf = (rendered: Rendered): Map<unknown, unknown> =>
  new Map(
    list(at(container(rendered), 'env')).map((entry) => [
      at(entry, 'name'),
      at(entry, 'valueFrom', 'secretKeyRef'),
    ]),
  );
const secretValue = (rendered: Rendered, key: string): string =>
  Buffer.from(String(at(rendered.one('Secret'), 'data', key)), 'base64').toString();

describe('sharing between instances', { concurrency: 2 }, () => {
  it('accepts a second peer secret during a rotation', async () => {
    const secondPeerSecret = 'the secret that is also accepted';
    const values = { config: config(limits('random-leaders')), secrets: { secondPeerSecret } };
    const rendered = await render({ values });
    const both = /secret:\s+- \$\{SLUICE_PEER_SECRET\}\s+- \$\{SLUICE_SECOND_PEER_SECRET\}/;
    assert.match(renderedConfig(rendered), both);
    const key = String(at(envOf(rendered).get('SLUICE_SECOND_PEER_SECRET'), 'key'));
    assert.equal(secretValue(rendered, key), secondPeerSecret);
  });

  for (const sharing of [undefined, 'mesh', 'gossip', 'random-leaders']) {
    it(`${sharing ?? 'the default'}: needs no other value`, async () => {
      const rendered = await render({
        values: { config: config(sharing === undefined ? {} : limits(sharing)) },
      });
      const service = at(rendered.one('Service', '-peers'), 'spec');
      assert.deepEqual(
        [at(service, 'clusterIP'), at(service, 'publishNotReadyAddresses')],
        ['None', true],
      );
      assert.deepEqual(
        list(at(service, 'ports')).map((port) => [at(port, 'port'), at(port, 'protocol')]),
        [
          [7946, undefined],
          [7946, 'UDP'],
        ],
      );
      const text = renderedConfig(rendered);
      for (const line of ['listen: 0.0.0.0:7946', 'dns: rel-sluice-peers.shop.svc'])
        assert.ok(text.includes(line), text);
      assert.match(text, /advertise: \$\{SLUICE_POD_IP\}:7946/);
      const ip = list(at(container(rendered), 'env')).find(
        (entry) => at(entry, 'name') === 'SLUICE_POD_IP',
      );
      assert.equal(at(ip, 'valueFrom', 'fieldRef', 'fieldPath'), 'status.podIP');
      assert.ok(secretValue(rendered, 'peer-secret').length >= 16);
    });
  }

  it('is not configured for limits that do not need it', async () => {
    const redis = { url: 'redis://r:6379', keyPrefix: 'orders' };
    for (const values of [
      { config: config(limits('local')) },
      { config: config({ redis }) },
      { config: config({ redis: { keyPrefix: 'orders' } }), secrets: { redisUrl: redis.url } },
      { config: config(), redis: { enabled: true } },
    ]) {
      const rendered = await render({ values });
      assert.equal(rendered.has('Service', '-peers'), false);
      assert.doesNotMatch(renderedConfig(rendered), /peers/);
      assert.deepEqual(
        list(at(container(rendered), 'ports')).map((port) => at(port, 'name')),
        ['http', 'admin'],
      );
    }
  });

  it('redis: sets the number of instances for the time without Redis', async () => {
    const redis = { url: 'redis://r:6379', keyPrefix: 'orders' };
    const instancesOf = async (values: object): Promise<string | undefined> =>
      /^ {2}instances: (\d+)$/m.exec(
        renderedConfig(await render({ values: { config: config({ redis }), ...values } })),
      )?.[1];
    assert.equal(await instancesOf({ replicaCount: 5 }), '5');
    assert.equal(await instancesOf({ autoscaling: { enabled: true, maxReplicas: 12 } }), '12');
    assert.equal(
      await instancesOf({ replicaCount: 5, config: config({ redis: { ...redis, instances: 7 } }) }),
      '7',
    );
    assert.equal(await instancesOf({ config: config() }), undefined);
  });

  it('runs the demo with a Redis of the user, also under the default prefix', async () => {
    const values = {
      config: { redis: { keyPrefix: 'sluice' } },
      secrets: { redisUrl: 'redis://r' },
    };
    const inPods = parse(renderedConfig(await render({ values })));
    assert.equal(at(inPods, 'redis', 'keyPrefix'), 'sluice');
    assert.deepEqual(at(inPods, 'routes', 0, 'limits'), ['per-client']);
  });

  it('sets the key prefix of its own Redis, which `registry: redis` requires', async () => {
    const prefixOf = async (more: object): Promise<unknown> => {
      const peers = { discovery: { registry: 'redis' } };
      const values = { redis: { enabled: true }, config: config({ peers, ...more }) };
      return at(parse(renderedConfig(await render({ values }))), 'redis', 'keyPrefix');
    };
    assert.equal(await prefixOf({}), 'sluice');
    assert.equal(await prefixOf({ redis: { keyPrefix: 'orders' } }), 'orders');
  });

  it('scaling restarts no pod', async () => {
    const of = async (replicaCount: number): Promise<unknown> => {
      const redis = { url: 'redis://r:6379', keyPrefix: 'orders' };
      return annotations(await render({ values: { replicaCount, config: config({ redis }) } }));
    };
    assert.deepEqual(await of(3), await of(5));
  });

  it('keeps settings of the configuration', async () => {
    const peers = { interval: '1s', discovery: { file: '/peers/peers.txt' } };
    const text = renderedConfig(
      await render({ values: { config: config({ ...limits('mesh'), peers }) } }),
    );
    assert.match(text, /interval: 1s/);
    assert.match(text, /file: \/peers\/peers\.txt/);
    assert.doesNotMatch(text, /dns:/);
  });

  it('writes IPv6 addresses in brackets', async () => {
    const text = renderedConfig(
      await render({ values: { ipFamily: 'IPv6', config: config(limits('mesh')) } }),
    );
    assert.match(text, /advertise: '\[\$\{SLUICE_POD_IP\}\]:7946'/);
    assert.match(text, /^listen: '\[::\]:8080'$/m);
  });
});

describe('secrets', { concurrency: 2 }, () => {
  it('are random by default, and can be set', async () => {
    const one = await render({ chart: CHART, values: { config: config() } });
    const two = await render({ chart: CHART, values: { config: config() } });
    assert.match(secretValue(one, 'admin-token'), /^[A-Za-z0-9]{40}$/);
    assert.notEqual(secretValue(one, 'admin-token'), secretValue(two, 'admin-token'));
    assert.deepEqual(annotations(one), annotations(two));
    const given = await render({
      values: { config: config(), secrets: { adminToken: 'a-token-long-enough' } },
    });
    assert.equal(secretValue(given, 'admin-token'), 'a-token-long-enough');
  });

  it('can come from an existing Secret', async () => {
    const secrets = {
      existingSecret: 'theirs',
      keys: { adminToken: 'a', redisUrl: 'u', peerSecret: 'p' },
    };
    const redis = { keyPrefix: 'orders' };
    const rendered = await render({ values: { config: config({ redis }), secrets } });
    assert.equal(rendered.has('Secret'), false);
    const env = envOf(rendered);
    assert.deepEqual(env.get('SLUICE_ADMIN_TOKEN'), { name: 'theirs', key: 'a' });
    assert.deepEqual(env.get('SLUICE_REDIS_URL'), { name: 'theirs', key: 'u' });
    assert.equal(env.has('SLUICE_PEER_SECRET'), false, 'nothing is shared between instances');
    assert.match(renderedConfig(rendered), /url: \$\{SLUICE_REDIS_URL\}/);
  });

  it('appear only in the Secret', async () => {
    const secret = 'do-not-show-me-anywhere';
    const redis = { sentinel: { name: 'm', nodes: ['s:26379'] }, keyPrefix: 'orders' };
    const etcd = { endpoints: ['http://etcd:2379'], keyPrefix: 'orders' };
    const names = ['adminToken', 'peerSecret', 'redisPassword', 'sentinelPassword', 'etcdPassword'];
    const secrets = Object.fromEntries(names.map((name) => [name, `${secret}-${name}`]));
    const rendered = await render({
      values: { config: config({ redis, etcd, ...limits('leader') }), secrets },
    });
    const others = rendered.manifests.filter(({ kind }) => kind !== 'Secret');
    assert.ok(!JSON.stringify(others).includes(secret));
    const keys = Object.keys(at(rendered.one('Secret'), 'data') as object);
    assert.equal(keys.filter((key) => !key.includes('.')).length, names.length);
  });
});
