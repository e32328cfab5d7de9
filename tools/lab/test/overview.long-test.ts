/** The lab answers for any fleet, with the verdict first. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { calculateMessages } from '../calculation.ts';
import { runLab } from '../run-lab.ts';
import { simulate } from '../simulate.ts';

const BRIEFLY = ['--runs', '1', '--duration', '300ms'];
const folder = temporaryFolder('lab-overview');

/** Returns what the lab prints, writes as JSON, and draws. */
async function answerTo(args: readonly string[]) {
  const json = join(folder, 'lab.json');
  const svg = join(folder, 'lab.svg');
  const { code, stdout, stderr } = await runLab([...args, '--json', json, '--svg', svg]);
  assert.equal(code, 0, stderr);

  const records: Record<string, unknown>[] = JSON.parse(readFileSync(json, 'utf8'));
  const picture = readFileSync(svg, 'utf8');
  assert.doesNotMatch(picture, /NaN|Infinity|undefined/);
  return { stdout, records, picture };
}

describe('the overview of the lab', () => {
  for (const [args, verdict] of [
    [['--instances', '1'], /^Choose local/],
    [['--instances', '1000'], /^Choose redis.* 10,000 instances \(extrapolated from .* 1,000\)/],
    [['--instances', '1000', '--scenario', 'flood'], /^Choose redis/],
    [['--instances', '20000'], /^Above 10,000 instances, .*forward auth/],
  ] as const) {
    it(`calculates what it cannot simulate: ${args.join(' ')}`, async () => {
      const { stdout, records, picture } = await answerTo(args);

      assert.match(stdout, verdict);
      assert.ok(records.length > 0);
      for (const { source, advice } of records) {
        assert.equal(source, 'calculated');
        assert.match(String(advice), verdict);
      }
      assert.match(picture, /\(calculated\)/);
    });
  }

  it('calculates a strategy that the fleet has outgrown, and does not recommend it', async () => {
    const { stdout } = await answerTo(['--instances', '130', '--sharing', 'mesh,random-leaders']);

    assert.match(stdout, /^Choose redis/);
    assert.match(stdout, /^mesh .* 167,700 \(calculated\) +32 /m);
  });

  it('plays the given load as steady traffic, and still plays a flood', async () => {
    const fleet = ['--instances', '12', '--sharing', 'mesh', ...BRIEFLY];
    const load = ['--limit', '5000/1m', '--requests', '50'];
    const { stdout, records, picture } = await answerTo([...fleet, ...load]);

    assert.match(stdout, /^Steady: 50 requests\/s against 5000\/1m, too few to exceed it/m);
    assert.match(stdout, /^Flood: 2,000 requests\/s against 100\/1m\.$/m);
    assert.match(stdout, /^mesh +0 +0 % +[1-9][\d.]* % /m);
    assert.ok(Number(records[0]?.allowedPerSecond) < 100);
    assert.match(picture, />mesh, steady<.*>mesh, flood</s);
  });

  it('shows the range of a few runs, and says that their mean is rough', async () => {
    const fleet = ['--instances', '4', '--sharing', 'redis,gossip', '--duration', '300ms'];
    const { stdout, records, picture } = await answerTo(fleet);

    const percents = records
      .filter(({ sharing, scenario }) => sharing === 'gossip' && scenario === 'flood')
      .map(({ excess }) => Math.round(100 * Number(excess)));
    const range = `${Math.min(...percents)}–${Math.max(...percents)} %`;
    assert.match(stdout, new RegExp(`^redis .*\ngossip .*\n  range .* ${range}$`, 'm'));
    for (const output of [stdout, picture]) assert.match(output, /means of 3 runs.*rough guide/s);
  });

  for (const sharing of ['mesh', 'gossip'] as const) {
    it(`calculates the messages of ${sharing} within 5% of the simulation`, async () => {
      const run = { scenario: 'double', sharing, instances: 8, seed: 1, durationMs: 2_000 };
      const { messagesPerSecond } = await simulate({ ...run, interval: '50ms' });

      const ratio = Number(calculateMessages(sharing, 8, 50)) / messagesPerSecond;
      assert.ok(Math.abs(ratio - 1) < 0.05, `${ratio}`);
    });
  }
});
