/** Lists of records in pages: what they cost, and what they show while the records change. */
import assert from 'node:assert/strict';
import { it, mock } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { Customer, RecordChange } from '../../../src/customers/records/record.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { randomSeeds } from '../../support/inputs/random-runs.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

type ReadPage = (after: string, count: number) => Promise<readonly { readonly client: string }[]>;

function customer(client: string, value: Customer | null): RecordChange {
  return { kind: 'customer', client, value };
}

function namesUpTo(count: number): string[] {
  return Array.from({ length: count }, (_, i) => String(i));
}

/** Reads pages until one is short, as the callers do. */
async function readAll(readPage: ReadPage, count: number): Promise<string[]> {
  const clients: string[] = [];
  for (let isFull = true; isFull; ) {
    const page = await readPage(clients.at(-1) ?? '', count);
    clients.push(...page.map(({ client }) => client));
    isFull = page.length === count;
  }
  return clients;
}

it('a whole list examines each record once, also the list of a large team', async () => {
  // Each look at a record that can expire reads the clock.
  const now = mock.fn(() => 0);
  const records = new Records(systemClockWith({ now }));
  const clients = namesUpTo(6_000);
  await records.put(clients.map((each) => customer(each, { team: 'acme', expires: '2090-01-01' })));

  const readers: ReadPage[] = [
    (after, count) => records.list('customer', after, count),
    (after, count) => records.listTeam('acme', after, count),
  ];
  for (const readPage of readers) {
    now.mock.resetCalls();
    assert.deepEqual(await readAll(readPage, 1_000), clients.toSorted());
    assert.equal(now.mock.callCount(), clients.length);
  }
});

it('expired records do not make a page short', async () => {
  const records = new Records(systemClock);
  const expires = new Date(systemClock.now() - 1).toISOString();
  const expired = namesUpTo(6_000).map((each) => customer(`b${each}`, { expires }));
  await records.put([customer('a', {}), ...expired, customer('c', {}), customer('d', {})]);

  const page = await records.list('customer', '', 2);
  assert.deepEqual(
    page.map(({ client }) => client),
    ['a', 'c'],
  );
});

it('a page has the changes that were made while the records were being sorted', async () => {
  const records = new Records(systemClock);
  const clients = namesUpTo(12_000);
  await records.put(clients.map((each) => customer(each, {})));

  const first = records.list('customer', '', clients.length);
  await new Promise<void>((resolve) => systemClock.endOfIteration(resolve));
  await records.put(['0', '1', '11998', '11999'].map((each) => customer(each, null)));
  await records.put(['1', '11999', 'new'].map((each) => customer(each, {})));
  const second = records.list('customer', '', clients.length);

  const expected = [...clients.filter((each) => each !== '0' && each !== '11998'), 'new'].sort();
  for (const page of await Promise.all([first, second])) {
    assert.deepEqual(
      page.map(({ client }) => client),
      expected,
    );
  }
});

it('each page has the current records, whatever was changed since the last page', async () => {
  for (const seed of randomSeeds(20)) {
    const random = seededRandom(seed);
    const records = new Records(systemClock);
    const teams = new Map<string, string>();

    for (let round = 0; round < 20; round++) {
      // Whole ranges of names come and go, so that chunks are split and emptied.
      const start = random.below(3_000);
      const isRemoval = random.next() < 0.4;
      const changes = Array.from({ length: random.below(1_000) }, (_, i) => {
        const client = String(start + i).padStart(4, '0');
        const team = random.next() < 0.1 ? 'small' : 'large';
        if (isRemoval) teams.delete(client);
        else teams.set(client, team);
        return customer(client, isRemoval ? null : { team });
      });
      await records.put(changes);

      const after = String(random.below(3_000)).padStart(4, '0');
      const rest = [...teams.keys()].filter((client) => client > after).sort();
      const count = 1 + random.below(1_500);
      for (const team of [undefined, 'small', 'large']) {
        const page = await (team === undefined
          ? records.list('customer', after, count)
          : records.listTeam(team, after, count));
        const expected = rest.filter((client) => team === undefined || teams.get(client) === team);
        assert.deepEqual(
          page.map(({ client }) => client),
          expected.slice(0, count),
          `seed ${seed}`,
        );
      }
    }
  }
});
