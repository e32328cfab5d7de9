/** The block of a team ends the requests that its keys have open. */
import { it } from 'node:test';
import { startInProcess } from '../support/instances/app.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { startRedis } from '../support/servers/redis.ts';
import { PATIENCE } from '../support/time/patience.ts';
import {
  assertOpen,
  change,
  keyed,
  openStream,
  openWebSocket,
  reloadWith,
  startStreamingUpstream,
} from './revocation-setup.ts';

const ACME = '/v1/blocked/customer:team=acme';
const customers = { ada: { team: 'acme' }, bob: { team: 'blue' }, honest: { team: 'blue' } };

it('a block ends the streams of a team in the workers of another instance', async (t) => {
  const { config } = await startStreamingUpstream(t);
  await using redis = await startRedis();
  const shared = {
    ...config,
    customers: 'header:x-api-key',
    redis: { url: redis.url, timeout: PATIENCE },
  };
  await using here = await startInProcess(shared);
  await change(here, 'PUT', '/v1/customers', { customers });
  await using there = await startAsChildProcess({ config: { ...shared, workers: 2 } });
  const honest = await openWebSocket(t, there, keyed('honest'));
  const socket = await openWebSocket(t, there, keyed('ada'));
  const events = await openStream(t, there, [['Authorization', 'Bearer ada']]);

  await change(here, 'PUT', ACME, {});
  await socket.closed();
  await events.closed();
  await assertOpen(honest);
});

for (const place of ['a record', 'the file']) {
  it(`a stream ends when its key joins a team that ${place} blocks`, async (t) => {
    const { config } = await startStreamingUpstream(t);
    await using app = await startInProcess({ ...config, customers: 'header:x-api-key' });
    await change(app, 'PUT', '/v1/customers', { customers });
    const honest = await openWebSocket(t, app, keyed('honest'));
    const moved = await openWebSocket(t, app, keyed('bob'));
    const added = await openWebSocket(t, app, keyed('new'));
    const member = await openWebSocket(t, app, keyed('ada'));

    if (place === 'a record') await change(app, 'PUT', ACME, {});
    else await reloadWith(app, { block: ['customer:team=acme'] });
    await member.closed();
    await assertOpen(moved);

    await change(app, 'PATCH', '/v1/customers/bob', { team: 'acme' });
    await moved.closed();
    await assertOpen(added);
    await change(app, 'POST', '/v1/customers', { key: 'new', team: 'acme' });
    await added.closed();
    await assertOpen(honest);
  });
}
