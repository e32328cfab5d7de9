/**
 * `sluice status --fleet` judges every instance. These tests need an idle machine: on a busy one,
 * the instances rightly report that they are overloaded, or that a supervisor responds too late.
 */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { CONFIG, status, statusWith } from './status.ts';

describe('sluice status', () => {
  for (const [sharing, workers] of [
    ['Redis', 1],
    ['Redis', 2],
    ['peers', 2],
  ] as const) {
    it(`finds a dead upstream and an old limit, with ${sharing} and workers: ${workers}`, async () => {
      await using redis = sharing === 'Redis' ? await startRedis() : undefined;
      await using shop = await startUpstream((_request, response) => void response.end());
      const ports = [await freePort(), await freePort(), await freePort()];
      const addresses = ports.map((port) => `127.0.0.1:${port}`);
      const configOf = (index: number, server: string, rate: string) => ({
        ...CONFIG,
        workers,
        ...(redis
          ? { redis: { url: redis.url } }
          : {
              peers: {
                listen: addresses[index],
                secret: 's'.repeat(32),
                discovery: { hosts: addresses },
              },
            }),
        upstreams: { shop: { servers: [server] } },
        routes: [{ upstream: 'shop', limits: ['per-key'] }],
        limits: { 'per-key': { key: 'header:x-key', rate } },
      });
      const nowhere = `http://127.0.0.1:${await freePort()}`;
      await using asked = await startAsChildProcess({ config: configOf(0, shop.url, '200/1h') });
      await using cutOff = await startAsChildProcess({ config: configOf(1, nowhere, '200/1h') });
      await using old = await startAsChildProcess({ config: configOf(2, shop.url, '100/1h') });
      const rowOf = ({ adminPort }: Gateway, rest: string) =>
        `${hostname()}:${adminPort} +\\S+ +[\\da-f]{8} +${rest}\\n`;

      const differing = rowOf(old, '\\(differs\\) +✓ No problems');
      const twoFingerprints = `problem\\n${differing}.*\\n3 instances answered, with 2 different`;
      const warning = await statusWith(new RegExp(twoFingerprints, 's'), asked, '--fleet');
      assert.equal(warning.code, 0);
      assert.match(warning.stdout, /^! The instances have different limits or routes$/m);

      for (let i = 0; i < 20; i++) await request({ port: cutOff.port, headers: { 'x-key': 'a' } });
      const rows = rowOf(cutOff, '⚠ shop is down') + differing + rowOf(asked, '✓ No problems');
      const failure = await statusWith(new RegExp(`problem\\n${rows}\\n`), asked, '--fleet');
      assert.equal(failure.code, 1);
      assert.match(failure.stdout, /^⚠ On \S+: shop is down\n.*\n.*ECONNREFUSED/m);
      assert.equal((await status(asked.adminPort)).code, 0);

      assert.ok(old.configFile);
      writeFileSync(
        old.configFile,
        readFileSync(old.configFile, 'utf8').replace('100/1h', '200/1h'),
      );
      old.signal('SIGHUP');
      await statusWith(/^3 instances answered, all with the same fingerprint/m, asked, '--fleet');
    });
  }

  it('warns of a supervisor that hangs while its workers serve', async () => {
    await using redis = await startRedis();
    const config = { ...CONFIG, workers: 2, redis: { url: redis.url } };
    await using gateway = await startAsChildProcess({ config });
    await using other = await startAsChildProcess({ config });
    await statusWith(/^2 instances answered.*\nAn instance that is down or/m, gateway, '--fleet');

    other.signal('SIGSTOP');
    try {
      // Without this, the last heartbeat of the supervisor would list its instance for 5 seconds.
      await redis.cli('DEL', 'sluice:{fleet}:instances');
      await statusWith(/! No data from 1 instance.*\n1 instance answered/s, gateway, '--fleet');
    } finally {
      other.signal('SIGCONT');
    }
    await statusWith(/^2 instances answered/m, gateway, '--fleet');
  });
});
