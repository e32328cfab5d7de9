/** Worker processes and Envoy's service follow a new password for Redis. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const DOMAIN = {
  domain: 'edge',
  descriptors: [{ key: 'user', rate_limit: { unit: 'year', requests_per_unit: 1_000_000 } }],
};

it('all processes use a new password, and a new worker starts despite a rejected one', async () => {
  await using redis = await startRedis();
  await redis.cli('ACL', 'SETUSER', 'sluice', 'on', '>first', '>second', '~*', '+@all');
  const passwordFile = join(redis.dir, 'password');
  const limits = join(redis.dir, 'limits');
  writeFileSync(passwordFile, 'first');
  mkdirSync(limits);
  writeFileSync(join(limits, 'edge.yaml'), JSON.stringify(DOMAIN));

  const http = `127.0.0.1:${await freePort()}`;
  await using gateway = await startAsChildProcess({
    config: {
      admin: { listen: '127.0.0.1:0' },
      workers: 2,
      redis: { url: redis.url, username: 'sluice', passwordFile, timeout: PATIENCE },
      rateLimitService: { listen: '127.0.0.1:0', http: [http], config: limits, onFailure: 'deny' },
    },
  });
  const logged = (text: string, times: number) =>
    eventually(`${times} lines have "${text}"`, () => gateway.stdout().split(text).length > times);
  const allAreConnected = () =>
    eventually('three processes are connected', async () => {
      const clients = await redis.cli('CLIENT', 'LIST');
      return clients.match(/name=sluice-[0-9a-f]+ .* user=sluice/g)?.length === 3;
    });

  writeFileSync(passwordFile, 'second');
  await logged('new credentials are in use', 3);
  await redis.cli('ACL', 'SETUSER', 'sluice', '<first');
  await redis.cli('CLIENT', 'KILL', 'USER', 'sluice');
  await allAreConnected();

  writeFileSync(passwordFile, 'wrong');
  await logged('new credentials do not work', 3);
  const workers = readFileSync(`/proc/${gateway.pid}/task/${gateway.pid}/children`, 'utf8');
  process.kill(Number.parseInt(workers, 10), 'SIGKILL');
  await logged('new credentials do not work', 4);
  await allAreConnected();

  const descriptors = [{ entries: [{ key: 'user', value: 'ada' }] }];
  const body = JSON.stringify({ domain: 'edge', descriptors });
  const response = await fetch(`http://${http}/json`, { method: 'POST', body });
  assert.equal(response.status, 200);
  assert.match(await redis.cli('KEYS', '*'), /edge/);

  // Operators remove the old password after this line, so the start of a worker must not log it.
  assert.equal(gateway.stdout().match(/new credentials are in use/g)?.length, 3);
});
