/** Runs the lab on a small access log. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { runLab } from '../run-lab.ts';

/** The test file's folder for inputs and outputs of the lab. */
export const folder = temporaryFolder('lab-log');

function lines(count: number, time: string): string {
  return `203.0.113.7 - - [05/Mar/2026:${time} +0000] "GET / HTTP/1.1" 200 5 "-" "curl"\n`.repeat(
    count,
  );
}

interface RunOptions {
  /** The entries of the route, by default all limits. */
  readonly ofRoute?: readonly unknown[];
  /** Further blocks of the configuration. */
  readonly blocks?: object;
  readonly flags?: readonly string[];
}

/** Runs the lab on 30 requests in the morning, and 100 within two seconds at noon. */
export function runWith(
  limits: Record<string, object>,
  { ofRoute, blocks, flags = [] }: RunOptions = {},
) {
  const log = join(folder, 'access.log');
  const config = join(folder, 'sluice.yaml');
  const noon = lines(50, '12:00:00') + lines(50, '12:00:01');
  writeFileSync(log, `${lines(30, '08:00:00')}a secret\n${noon}`);
  writeFileSync(
    config,
    JSON.stringify({
      redis: { url: 'redis://production.invalid' },
      upstreams: { api: { servers: ['http://127.0.0.1:3000'] } },
      routes: [{ upstream: 'api', limits: ofRoute ?? Object.keys(limits) }],
      limits,
      ...blocks,
    }),
  );
  return runLab(['--log', log, '--config', config, '--runs', '1', '--round-trip', '2ms', ...flags]);
}

/** Checks the report for a limit of 40 requests, of which the morning has used 30. */
export async function assertPlaysBusiestPeriod(limit: object): Promise<void> {
  const { code, stdout, stderr } = await runWith({ api: { key: 'ip', ...limit } });

  assert.equal(code, 0, stderr);
  assert.match(stdout, /Invalid lines: 1\.\n.* from 2026-03-05T12:00:00/);
  assert.match(stdout, /^Limit api, .*: requests 100, clients 1, over the limit 90$/m);
  // Ten requests are left for the two seconds.
  for (const sharing of ['redis', 'leader', 'random-leaders']) {
    assert.match(stdout, new RegExp(`^${sharing} +4 +5\\.05 +0 % +0 % .* 2(\\.\\d+)? ms`, 'm'));
  }
  assert.match(stdout, /^local +4 +\S+ +[1-9]\d+ %/m);
  assert.match(stdout, /^With 4 instances:\nFor exact limits, choose redis/m);
  assert.doesNotMatch(stdout + stderr, /203\.0\.113|secret/);
}
