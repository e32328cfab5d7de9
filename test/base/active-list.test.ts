/** Loops over an `ActiveList` that changes. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ActiveList } from '../../src/base/active-list.ts';

class Member {
  previous: Member | undefined;
  next: Member | undefined;
}

describe('ActiveList', () => {
  it('yields the oldest member first, and skips members that the loop removes or adds', () => {
    const list = new ActiveList<Member>();
    const second = new Member();
    const members = [new Member(), second, new Member(), new Member()];
    for (const member of members) list.add(member);

    const visited: number[] = [];
    for (const member of list.oldestFirst()) {
      visited.push(members.indexOf(member));
      list.remove(member);
      if (list.remove(second)) list.add(new Member());
    }
    assert.deepEqual(visited, [0, 2, 3]);
    assert.equal(list.size, 1);
  });
});
