import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { SpaceSaving } from '../../../../src/extensions/dashboard/counting/space-saving.ts';
import { readTop, writeTop } from '../../../../src/extensions/dashboard/top-keys/top-messages.ts';

function counted(keys: readonly string[]): SpaceSaving {
  const counts = new SpaceSaving(256);
  for (const key of keys) counts.add(key);
  return counts;
}

/** Returns a valid message without keys, in which the given fields are added or replaced. */
function messageWith(fields: Readonly<Record<string, unknown>>): string {
  const lists = { requested: [0, []], denied: [0, []], used: [0, []] };
  return JSON.stringify({ version: 2, host: 'h', seconds: 1, ...lists, ...fields });
}

describe('a summary sent to another instance', () => {
  it('arrives unchanged if it is small', () => {
    const sent = {
      host: 'gateway-1',
      seconds: 83.2,
      requested: counted(['a', 'a', 'b', '<i>']).summary(),
      denied: {
        keys: [
          { key: 'a', count: 1, error: 0, denials: { since: 1_700_000_000_000, routes: ['x'] } },
        ],
        floor: 0,
      },
      used: counted(['b', 'b', 'b']).summary(),
    };
    assert.deepEqual(readTop(writeTop(sent)), sent);
  });

  it('tells which keys were banned, with and without a name', () => {
    const denials = { since: 1_700_000_000_000, routes: ['x'], wasBanned: true as const };
    const keys = [
      { key: 'a', count: 2, error: 0, denials },
      { key: 'b', name: 'shop', count: 1, error: 0, denials },
    ];
    const none = counted([]).summary();
    const sent = { host: 'h', seconds: 1, requested: none, denied: { keys, floor: 0 }, used: none };
    assert.deepEqual(readTop(writeTop(sent)), sent);
  });

  it('is cut to 100 keys, and the floor includes the rest', () => {
    const keys = Array.from({ length: 200 }, (_, i) =>
      Array.from({ length: 200 - i }, () => `k${i}`),
    ).flat();
    const none = counted([]).summary();
    const sent = {
      host: 'h',
      seconds: 1,
      requested: counted(keys).summary(),
      denied: none,
      used: none,
    };
    const read = readTop(writeTop(sent));
    assert.equal(read?.requested.keys.length, 100);
    assert.equal(read?.requested.keys[0]?.count, 200);
    // The 101st key was counted 100 times, so no missing key was counted more often.
    assert.equal(read?.requested.floor, 100);
  });

  it('is read without its unknown fields and its invalid optional parts', () => {
    const message = messageWith({ addedLater: 1, upstreamMs: 7, crowd: 7, traffic: 7 });
    const none = { keys: [], floor: 0 };
    const expected = { host: 'h', seconds: 1, requested: none, denied: none, used: none };
    assert.deepEqual(readTop(message), expected);
  });

  it('carries the time at upstreams', () => {
    const none = counted([]).summary();
    const upstreamMs = counted(['a']).summary();
    const sent = { host: 'h', seconds: 1, requested: none, denied: none, used: none, upstreamMs };
    assert.deepEqual(readTop(writeTop(sent)), sent);
  });

  it('is rejected if it is malformed', () => {
    const bad = [
      '',
      'null',
      '{}',
      '[]',
      messageWith({ version: 3 }),
      messageWith({ host: 7 }),
      messageWith({ seconds: -1 }),
      messageWith({ used: undefined }),
      messageWith({ requested: [0, [['k', 1, 2]]] }),
      messageWith({ requested: [0, [[7, 1, 0]]] }),
      messageWith({ requested: [null, []] }),
      messageWith({ host: '\u001b[2J' }),
      messageWith({ requested: [0, [['\u001b[2J', 1, 0]]] }),
      messageWith({ requested: [0, [['', 1, 0]]] }),
      messageWith({ denied: [0, [['k', 1, 0, 1, ['\u001b[2J']]]] }),
      messageWith({ requested: [0, [['k'.repeat(513), 1, 0]]] }),
      messageWith({ requested: [0, Array.from({ length: 101 }, (_, i) => [`k${i}`, 1, 0])] }),
    ];
    for (const text of bad) assert.equal(readTop(text), undefined, text);
    fc.assert(fc.property(fc.json(), (text) => readTop(text) === undefined));
  });
});
