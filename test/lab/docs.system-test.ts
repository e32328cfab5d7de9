/** The table and the images in docs/ are the output of the lab. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { promisify } from 'node:util';
import { allPages, ROOT } from '../docs/markdown.ts';

const IMAGES = ['docs/images/sharing-strategies.svg', 'docs/images/sharing-trade-off.svg'];
const COMMAND = '$ npm run -s lab';

it('the documentation shows what the lab prints and draws', async (t) => {
  const copy = mkdtempSync(join(tmpdir(), 'sluice-lab-docs-'));
  t.after(() => rmSync(copy, { recursive: true, force: true }));
  cpSync(join(ROOT, 'docs'), join(copy, 'docs'), { recursive: true });

  // Without its results, the copy can equal the original only if they are generated again.
  for (const image of IMAGES) rmSync(join(copy, image));
  const pages = allPages().filter((it) => it.path.startsWith('docs/') && it.text.includes(COMMAND));
  assert.ok(pages.length > 0);
  for (const { path, text, blocks } of pages) {
    let withoutResults = text;
    for (const block of blocks.filter((each) => each.text.startsWith(COMMAND))) {
      const [command] = block.text.split('\n');
      withoutResults = withoutResults.replace(block.text, `${command}\n`);
    }
    assert.notEqual(withoutResults, text, `${path} shows no result`);
    writeFileSync(join(copy, path), withoutResults);
  }

  await promisify(execFile)(process.execPath, [join(ROOT, 'tools/lab/update-docs.ts')], {
    cwd: copy,
  });

  for (const path of [...pages.map((page) => page.path), ...IMAGES]) {
    const generated = readFileSync(join(copy, path), 'utf8');
    const committed = readFileSync(join(ROOT, path), 'utf8');
    assert.equal(committed, generated, `${path} is outdated: run \`npm run lab:docs\``);
  }
});
