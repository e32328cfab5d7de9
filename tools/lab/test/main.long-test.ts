/** The slow runs of `npm run -s lab`. main.system-test.ts has the short runs. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import { SHARINGS, startLab } from './start-lab.ts';

describe('the lab', () => {
  it('without arguments compares all strategies and concludes, as documented', async () => {
    const { cwd, child, closed } = startLab([]);
    const output = await text(child.stdout);

    assert.deepEqual(await closed, [0, null]);
    assert.match(output, /^Choose redis: exact, decides in /);
    for (const sharing of SHARINGS.slice(1)) assert.match(output, new RegExp(`^${sharing} `, 'm'));
    assert.deepEqual(readdirSync(cwd), []);

    // The table in docs/ has more runs, and is generated together with this file.
    const saved = readFileSync(join(import.meta.dirname, 'default-output.txt'), 'utf8');
    assert.equal(
      output,
      saved,
      'the results are outdated: run `npx node tools/lab/update-docs.ts`',
    );
  });

  it('prints a row before later rows are simulated', async () => {
    const { child, closed } = startLab([
      '--scenario',
      'double',
      '--sharing',
      'random-leaders',
      '--instances',
      '2,500',
    ]);
    const rows: string[] = [];
    for await (const line of createInterface(child.stdout)) {
      if (!line.startsWith('random-leaders')) continue;
      rows.push(line);
      child.kill();
    }

    assert.deepEqual(await closed, [null, 'SIGTERM']);
    assert.equal(rows.length, 1);
  });

  it('draws several sizes into lab.svg by default', async () => {
    const { cwd, closed } = startLab(['--sharing', 'redis', '--duration', '100ms', '--svg']);
    assert.deepEqual(await closed, [0, null]);

    const picture = readFileSync(join(cwd, 'lab.svg'), 'utf8');
    const labels = ['Decision time', 'milliseconds', 'Messages', 'messages per second', 'Accuracy'];
    for (const label of [
      ...labels,
      '% of the limit',
      'Accuracy: largest excess in a flood',
      'number of instances',
      '8<',
      '64<',
    ]) {
      assert.ok(picture.includes(`>${label}`), label);
    }
    assert.doesNotMatch(picture, /NaN|Infinity/);
  });
});
