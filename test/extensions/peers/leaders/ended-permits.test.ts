/** When a leader searches the permits of a counter for those of ended requests. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { EndedPermits } from '../../../../src/extensions/peers/leaders/ended-permits.ts';

function permitsWith(...serials: readonly number[]): Map<string, number> {
  return new Map(serials.map((serial) => [`a.${serial}`, 0]));
}

it('removes ended permits, but neither running ones, nor newer ones, nor those of others', () => {
  const ended = new EndedPermits();
  const permits = permitsWith(1, 2, 3, 4).set('b.1', 0);
  ended.learn({ prefix: 'a.', lastSerial: 3, serials: [2] });

  assert.equal(ended.removeFrom(permits), true);
  assert.deepEqual([...permits.keys()], ['a.2', 'a.4', 'b.1']);
});

it('a flood of denials searches a full counter only once for each heartbeat', (t) => {
  const ended = new EndedPermits();
  const permits = permitsWith(1, 2);
  const { mock: searches } = t.mock.method(permits, 'keys');
  ended.learn({ prefix: 'a.', lastSerial: 2, serials: [1, 2] });
  for (let i = 0; i < 100; i++) assert.equal(ended.removeFrom(permits), false);
  assert.equal(searches.callCount(), 1);

  ended.learn({ prefix: 'a.', lastSerial: 2, serials: [2] });
  assert.equal(ended.removeFrom(permits), true);
  assert.equal(ended.removeFrom(permitsWith(1, 2)), true, 'a merge creates another map');
});
