/** No path of the default size blocks the process, even under ten rules. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIGATURE, LONG_PATHS, rulesOn, startWithRules } from './long-paths.ts';

const PADDING_BYTES = 15_000;
/** The aim is 50 ms. The bound leaves room for garbage collection and for slow machines. */
const MAX_CPU_MS = 150;

for (const source of ['path', 'param:id'] as const) {
  test(`a hostile path takes little CPU time under ten rules on ${source}`, async () => {
    await using gateway = await startWithRules(rulesOn(source, 10));
    for (const pathWith of LONG_PATHS) await gateway.statusOf(pathWith(`\xff${LIGATURE}`));

    for (const piece of ['\xffa', '%FFa', LIGATURE, `${LIGATURE}.`, '{', '\xc3\x89/', '.php/']) {
      for (const [i, pathWith] of LONG_PATHS.entries()) {
        const path = pathWith(piece.repeat(PADDING_BYTES / piece.length));
        const before = process.threadCpuUsage();
        assert.equal(await gateway.statusOf(path), 200);
        const { user, system } = process.threadCpuUsage(before);
        const ms = (user + system) / 1_000;
        assert.ok(ms < MAX_CPU_MS, `${ms} ms for path ${i} with ${JSON.stringify(piece)}`);
      }
    }
  });
}
