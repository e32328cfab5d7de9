/** What `sluice check` and `sluice explain` show of `wait`, `follow`, `fair` and `priority`. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { checkFile } from '../../../src/cli/check/check.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

const folder = temporaryFolder('waiting');

const file = join(folder, 'sluice.yaml');
const config = {
  upstreams: { app: { servers: ['http://127.0.0.1:3000'] } },
  routes: [{ upstream: 'app', limits: ['app'], priority: 'high' }],
  limits: { app: { key: 'global', rate: '5/1s', wait: '10s', follow: true, fair: 'ip' } },
};
writeFileSync(file, JSON.stringify(config));

it('check counts the limits with a queue', () => {
  const { lines } = checkFile(file, {});
  assert.match(lines.join('\n'), /: ok, 1 route, 1 limit, 1 upstream.* \(1 limit with a queue\)/);
});

it('explain shows the settings that apply to a request', async () => {
  const { stdout } = await runSluice(['explain', '--config', file, 'http://example.com/']);
  assert.match(stdout, /^priority {2}high$/m);
  assert.match(stdout, /^ {2}wait {5}at most 10s$/m);
  assert.match(stdout, /^ {2}fair {5}client 127\.0\.0\.1$/m);
  assert.match(stdout, /^ {2}follow {3}a 429 from the upstream pauses this key$/m);
});
