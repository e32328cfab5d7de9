/** The cases of `npm run -s lab -- --log` that log.system-test.ts leaves out. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { assertPlaysBusiestPeriod, folder, runWith } from './access-log.ts';

const SLOW_NETWORK = ['--round-trip', '80ms', '--sharing', 'redis,random-leaders'];
const ONLY_LOCAL = ['--sharing', 'local'];

describe('the lab with a log', () => {
  for (const [name, limit] of Object.entries({
    'a fixed window': { rate: '40/1d', algorithm: 'fixed-window' },
    'a monthly quota': { rate: '40/1mo' },
    'a token bucket': { rate: '1/1d', algorithm: 'token-bucket', burst: 40 },
  })) {
    it(`plays the busiest period with ${name} that earlier lines have filled`, async () => {
      await assertPlaysBusiestPeriod(limit);
    });
  }

  it('draws the most exceeded rate, and no latency if no request is allowed', async () => {
    const svg = join(folder, 'log.svg');
    const { code, stderr } = await runWith(
      { loose: { key: 'ip', rate: '1000/1m' }, spent: { key: 'ip', rate: '10/1d' } },
      { flags: ['--sharing', 'redis', '--svg', svg] },
    );

    assert.equal(code, 0, stderr);
    const picture = readFileSync(svg, 'utf8');
    assert.match(picture, />Limit spent, .*round trip of 2ms.*>none allowed</s);
    assert.doesNotMatch(picture, /203\.0\.113|secret/);
  });

  it('counts a request once, although it is checked again on an alternative route', async () => {
    const { stdout } = await runWith(
      { all: { key: 'ip', rate: '1000/1m' }, calm: { key: 'global', rate: '10/1m' } },
      { ofRoute: ['all', { limit: 'calm', otherwise: { respond: {} } }], flags: ONLY_LOCAL },
    );

    assert.match(stdout, /^Limit all, .*: requests 100, /m);
  });

  it('says that a rate shows excess only because it is simulated alone', async () => {
    const { stdout } = await runWith(
      { strict: { key: 'ip', rate: '10/1m' }, loose: { key: 'ip', rate: '20/1m' } },
      { flags: ONLY_LOCAL },
    );

    assert.match(stdout, /^Other rates deny these requests first/m);
    assert.doesNotMatch(stdout, /excess cannot show/);
  });

  it('leaves out only the replicated strategies if a window is too short for them', async () => {
    const { code, stdout, stderr } = await runWith(
      { short: { key: 'ip', rate: '2/100ms' }, long: { key: 'ip', rate: '1000/1m' } },
      { flags: ['--sharing', 'redis,mesh'] },
    );

    assert.equal(code, 0, stderr);
    assert.match(stdout, /^Left out: mesh\. .* at least twice --interval \(100ms\)/m);
    assert.deepEqual(stdout.match(/^\w+(?= +4 {2})/gm), ['redis', 'redis', 'mesh']);
  });

  it('does not recommend a strategy that exceeds its timeout', async () => {
    const discovery = { dns: 'peers.invalid' };
    const peers = { listen: '127.0.0.1:7946', discovery, timeout: '50ms' };
    const { stdout } = await runWith(
      { api: { key: 'ip', rate: '1000/1m' } },
      { blocks: { redis: undefined, peers }, flags: SLOW_NETWORK },
    );

    assert.match(stdout, /^redis .* 8\d(\.\d)? ms +–\nrandom-leaders /m);
    assert.match(stdout, /^ {2}fallbacks: .* % of the decisions.*peers\.timeout/m);
    assert.match(stdout, /choose redis: .*\n.*\n {2}Rejected: random-leaders \(times out\)/);
  });

  it('uses the timeouts of the configuration', async () => {
    const blocks = {
      redis: { url: 'redis://production.invalid', timeout: '20ms' },
      peers: { listen: '127.0.0.1:7946', discovery: { dns: 'peers.invalid' }, timeout: '1s' },
    };
    const { stdout } = await runWith(
      { api: { key: 'ip', rate: '1000/1m' } },
      { blocks, flags: SLOW_NETWORK },
    );

    assert.match(stdout, /^redis .*\n {2}fallbacks: 100 % of the decisions.*redis\.timeout/m);
    assert.match(stdout, /choose random-leaders: .*\n.*\n {2}Rejected: redis \(times out\)/);
  });

  it('waits for the last decisions on a slow network', async () => {
    const { stdout } = await runWith(
      { api: { key: 'ip', rate: '1000/1m' } },
      {
        blocks: { redis: { url: 'redis://production.invalid', timeout: '1s' } },
        flags: ['--round-trip', '300ms', '--sharing', 'redis', '--duration', '1s'],
      },
    );

    assert.match(stdout, /^redis +4 +\S+ +0 % +0 % .* \d{3} ms +–$/m);
  });

  it('says which limits it cannot judge', async () => {
    const { stdout } = await runWith({
      generous: { key: 'ip', rate: '1000/1m' },
      keyed: { key: 'header:x-api-key', rate: '5/1m' },
      parallel: { key: 'ip', algorithm: 'concurrency', max: 5 },
    });

    assert.match(stdout, /^No client reaches this rate/m);
    assert.match(stdout, /^Limit keyed: the log lacks header x-api-key/m);
    assert.match(stdout, /^Limit parallel is left out/m);
  });
});
