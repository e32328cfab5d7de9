/** Quick runs of `npm run -s lab`. main.long-test.ts has the other flags, and the errors. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { runLab } from '../run-lab.ts';
import type { Measures, Run } from '../simulate.ts';
import { folder, SHARINGS } from './start-lab.ts';

describe('the lab', () => {
  it('compares the sharing strategies, with the same results for the same seed', async () => {
    const json = join(folder, 'results.json');
    const svg = join(folder, 'messages.svg');
    const args = [
      '--scenario',
      'double',
      '--instances',
      '4',
      '--seed',
      '7',
      '--runs',
      '1',
      '--duration',
      '1s',
      '--json',
      json,
    ];
    const read = (): (Run & Measures)[] => JSON.parse(readFileSync(json, 'utf8'));
    const { code, stdout, stderr } = await runLab([...args, '--svg', svg]);
    assert.equal(code, 0, stderr);
    for (const sharing of SHARINGS) assert.match(stdout, new RegExp(`^${sharing} +4 `, 'm'));
    const results = read();
    assert.deepEqual(
      results.map(({ sharing }) => sharing),
      SHARINGS,
    );
    await runLab([...args, '--sharing', 'gossip']);
    assert.deepEqual(
      read(),
      results.filter(({ sharing }) => sharing === 'gossip'),
    );
    for (const { sharing, instances, allowedPerSecond, excess, messagesPerSecond } of results) {
      const about = `${sharing} with ${instances} instances`;
      if (sharing === 'local') {
        assert.ok(excess > 0.5, `${about}: ${excess}`);
        continue;
      }
      assert.ok(excess <= (sharing === 'redis' ? 0 : 0.1), `${about}: ${excess}`);
      assert.ok(
        allowedPerSecond > 850 && allowedPerSecond <= 1_500,
        `${about}: ${allowedPerSecond}`,
      );
      assert.ok(messagesPerSecond > 0, about);
      // Each instance sends to all others ten times per second, and sometimes runs a full sync.
      const more = messagesPerSecond - 10 * instances * (instances - 1);
      if (sharing === 'mesh')
        assert.ok(Math.abs(more) <= 2 * instances, `${about}: ${messagesPerSecond}`);
    }
    const picture = readFileSync(svg, 'utf8');
    for (const sharing of SHARINGS.slice(1))
      assert.match(picture, new RegExp(`>${sharing}</text>`));
  });

  it('gives its verdict first, without a scenario', async () => {
    const { code, stdout, stderr } = await runLab(['--instances', '1000']);

    assert.equal(code, 0, stderr);
    assert.match(stdout, /^Choose redis.*^redis [^\n]* 10,000 \(extrapolated\) +Redis$/ms);
  });
});
