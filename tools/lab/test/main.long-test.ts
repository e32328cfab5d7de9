/** The runs of `npm run -s lab` that main.system-test.ts leaves out. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import { runLab } from '../run-lab.ts';
import { SCENARIOS } from '../scenarios.ts';
import { folder, SHARINGS, startLab } from './start-lab.ts';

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

  it('draws one size with its round trip, and times only allowed requests', async () => {
    const fleet = ['--instances', '4', '--round-trip', '60ms', '--sharing', 'redis,random-leaders'];
    const load = ['--scenario', 'flood', '--duration', '500ms', '--runs', '1'];
    const { cwd, closed } = startLab([...fleet, ...load, '--json', 'lab.json', '--svg']);
    assert.deepEqual(await closed, [0, null]);

    for (const { p50Ms, fallbacks } of JSON.parse(readFileSync(join(cwd, 'lab.json'), 'utf8'))) {
      assert.ok(p50Ms >= 54, `the median is ${p50Ms} ms`);
      assert.equal(fallbacks, 0);
    }
    const picture = readFileSync(join(cwd, 'lab.svg'), 'utf8');
    assert.match(picture, /4 instances.*54 to 66 ms.*>6[\d.]+ ms<.*exact limits, choose redis/s);
  });

  it('simulates a round trip below a millisecond', async () => {
    const fleet = ['--instances', '2', '--round-trip', '0.5ms', '--sharing', 'redis'];
    const { code, stdout, stderr } = await runLab([...fleet, '--duration', '100ms', '--runs', '1']);

    assert.equal(code, 0, stderr);
    assert.match(stdout, /round trips of 0\.45 to 0\.55 ms/);
  });

  it('prints the mean of several runs as one row', async () => {
    const json = join(folder, 'runs.json');
    const args = ['--sharing', 'local,mesh', '--instances', '2', '--duration', '200ms'];
    const { stdout } = await runLab([
      '--scenario',
      'double',
      ...args,
      '--runs',
      '3',
      '--json',
      json,
    ]);

    assert.deepEqual(stdout.match(/^\w+(?= +2 )/gm), ['local', 'mesh']);
    assert.equal(JSON.parse(readFileSync(json, 'utf8')).length, 6);
  });

  it('lists its scenarios', async () => {
    const { code, stdout } = await runLab(['--list']);
    assert.equal(code, 0);
    for (const [name, { description }] of Object.entries(SCENARIOS)) {
      assert.match(stdout, new RegExp(`^${name} .*${description}$`, 'm'));
    }
  });

  for (const [args, message] of [
    [['--scenario', 'duoble'], /--scenario: unknown name "duoble" \(did you mean "double"\?\)/],
    [['--sharing', 'mesh,gosip'], /--sharing: unknown name "gosip" \(did you mean "gossip"\?\)/],
    [['--instances', '0'], /--instances: "0" is not a whole number from 1 to/],
    [['--limit', '100'], /--limit: "100" is not a rate of requests .*such as 100\/1m/],
    [['--limit', '100/1mo'], /--limit: "100\/1mo" follows the calendar .*such as 30d/],
    [['--limit', '5/100ms'], /mesh needs at most 50ms, half the window of 5\/100ms/],
    [['--requests', '2k'], /--requests: "2k" is not a whole number from 1 to 50000/],
    [['--requests', '900000'], /too many to simulate .*lower --limit by the same factor/],
    [['--round-trip', '2'], /--round-trip: "2" .*a unit, such as 2ms/],
    [['--round-trip', '0.0ms'], /--round-trip: "0.0ms" is not a positive duration/],
    [['--sharing', 'local', '--svg'], /--svg: local is not drawn/],
    [['--log', 'access.log'], /--log needs your limits \(add --config\)/],
    [['--config', 'sluice.yaml'], /need a log \(add --log\)/],
    [['--interval', '5'], /--interval: "5" is not a duration of at least 10ms/],
    [['--interval', '600ms'], /--interval: mesh needs at most 500ms, half the window of 1000\/1s/],
    [['--interval', '11s'], /--interval: "11s" is longer than 10s/],
    [['--json', '/nowhere/a', '--svg', '/nowhere/./a'], /--json and --svg name the same file/],
    [
      ['--json', '/nowhere/a.json', '--instances', '2', '--sharing', 'local'],
      /cannot write \/nowhere\/a.json/,
    ],
  ] as const) {
    it(`reports an error in one line: ${args.join(' ')}`, async () => {
      const { code, stderr } = await runLab(args);
      assert.equal(code, 2);
      assert.match(stderr, message);
      assert.equal(stderr.trim().split('\n').length, 1);
    });
  }
});
