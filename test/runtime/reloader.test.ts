import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import type { Config } from '../../src/config/config.ts';
import { loadConfigFile } from '../../src/config/load-config.ts';
import { Reloader } from '../../src/runtime/reloader.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';

test('reloads run one at a time, and the last one reads the latest file', async () => {
  const folder = temporaryFolder('reloader');
  const file = join(folder, 'sluice.yaml');
  const write = (path: string): void =>
    writeFileSync(
      file,
      `upstreams: { u: { servers: [http://h] } }\n` +
        `routes: [{ match: { path: ${path} }, upstream: u }]`,
    );
  write('/0');
  const result = loadConfigFile(file, {});
  assert.ok('config' in result);
  const applied: (string | undefined)[] = [];
  let running = 0;
  const apply = async ({ routes }: Config): Promise<void> => {
    assert.equal(++running, 1);
    applied.push(routes[0]?.match.pathPatterns?.[0]);
    await new Promise<void>((resolve) => systemClock.endOfIteration(resolve));
    running--;
  };
  const reloader = new Reloader({
    source: { file },
    config: result.config,
    clock: systemClock,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    telemetry: silentTelemetry,
    apply,
  });
  write('/1');
  const first = reloader.reload();
  await Promise.resolve();
  const second = reloader.reload();
  assert.equal(reloader.reload(), second);
  assert.equal((await first).result, 'success');
  assert.notEqual((await second).result, 'failure');
  write('/2');
  assert.deepEqual((await reloader.reload()).changes, ['route route-1: match.path /1 → /2']);
  assert.deepEqual(applied, ['/1', '/2']);
});
