import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Heap } from '../../../src/limiter/waiting/heap.ts';
import type { Claim } from '../../../src/limiter/waiting/flow-scheduler.ts';
import { Order } from '../../../src/limiter/waiting/flow-scheduler.ts';
import type { Ticket } from '../../../src/limiter/waiting/ticket.ts';

const RATE = { hasPermits: false };

/** An order with the steps that the waiting room takes. */
class Desk {
  readonly order = new Order<Ticket>();
  #arrivals = 0;

  ticket(client: string | undefined, fields: Partial<Ticket> = {}): Ticket {
    const arrival = this.#arrivals++;
    return {
      counter: 'c',
      hasPermits: true,
      priority: 'normal',
      cost: 1,
      client,
      arrival,
      ...fields,
    };
  }

  join(client: string | undefined, count = 1, fields: Partial<Ticket> = {}): Ticket[] {
    const tickets = Array.from({ length: count }, () => this.ticket(client, fields));
    for (const ticket of tickets) this.order.add(ticket);
    return tickets;
  }

  admit(ticket: Ticket): Claim {
    const claim = this.order.claim(ticket);
    claim.admit();
    return claim;
  }

  introduce(...clients: string[]): void {
    for (const client of clients) this.admit(this.ticket(client)).release();
  }

  /** Serves requests that end at once. */
  serve(count: number): Ticket[] {
    return Array.from({ length: count }, () => {
      const head = this.order.next('c');
      assert.ok(head);
      this.admit(head).release();
      return head;
    });
  }

  serveClients(count: number): string {
    return this.serve(count)
      .map(({ client }) => client)
      .join(' ');
  }
}

describe('the order of a queue', () => {
  it('follows arrival without fair, however long the queue is, and also after a denial', () => {
    const desk = new Desk();
    const tickets = desk.join(undefined, 30);
    const [first] = tickets;
    assert.ok(first);

    const denied = desk.order.claim(first);
    desk.order.add(first);
    denied.release();

    assert.deepEqual(desk.serve(30), tickets);
    assert.ok(desk.order.isIdle);
  });

  for (const client of [undefined, 'a']) {
    it(`serves the highest priority first, ${client ? 'with' : 'without'} fair`, () => {
      const desk = new Desk();
      for (const priority of ['low', 'normal', 'high'] as const) desk.join(client, 1, { priority });

      const served = desk.serve(3).map(({ priority }) => priority);
      assert.deepEqual(served, ['high', 'normal', 'low']);
    });
  }

  it('serves the client with the fewest permits, and then takes turns', () => {
    const desk = new Desk();
    desk.introduce('a', 'b', 'c');
    desk.admit(desk.ticket('a'));
    desk.introduce('b', 'c');
    for (const client of ['a', 'b', 'c']) desk.join(client, 2);

    assert.equal(desk.serveClients(6), 'b c b c a a');
  });

  it('serves a backlog newest first, until 8 requests are left', () => {
    const desk = new Desk();
    const arrivals = desk.join('a', 10).map(({ arrival }) => arrival);

    const served = desk.serve(10).map(({ arrival }) => arrival);
    assert.deepEqual(served, [9, 8, ...arrivals.slice(0, 8)]);
  });

  it('gives all strangers one turn, and does not get to know a crowd', () => {
    const desk = new Desk();
    desk.introduce('a');
    for (let i = 0; i < 100; i++) desk.join(`s${i}`);
    desk.join('a', 3);

    assert.match(desk.serveClients(6), /s99 a s98 a s97/);
    desk.admit(desk.ticket('s0'));
    assert.equal(desk.order.spareOf(desk.ticket('s99'), 8, 'normal'), 1);
  });

  it('moves the requests and permits of a client that becomes known', () => {
    const desk = new Desk();
    const first = desk.order.claim(desk.ticket('new'));
    desk.order.claim(desk.ticket('new'));
    desk.join('new', 100);
    const [other] = desk.join('other');
    assert.ok(other);
    first.admit();

    assert.equal(desk.order.next('c'), other);
    assert.equal(desk.order.spareOf(other, 8, 'normal'), 0);
    assert.equal(desk.order.spareOf(desk.ticket('new'), 8, 'normal'), 2);
  });

  it('forgets clients that stay away, and keeps those that return', () => {
    const desk = new Desk();
    desk.introduce('gone');
    for (let i = 0; i < 100_000; i++) desk.introduce(i % 10_000 === 0 ? 'regular' : `c${i}`);
    desk.introduce(...Array.from({ length: 20 }, (_, i) => `d${i}`));
    assert.ok(desk.order.isIdle);

    desk.order.claim(desk.ticket('stranger'));
    assert.equal(desk.order.spareOf(desk.ticket('gone'), 8, 'normal'), 1);
    assert.equal(desk.order.spareOf(desk.ticket('regular'), 8, 'normal'), 0);
  });
});

describe('the permits that a request leaves free', () => {
  it('are as many as its client holds or asks for, until they are released', () => {
    const desk = new Desk();
    const claims = [0, 1, 2].map(() => desk.order.claim(desk.ticket('a')));
    const spares = claims.map((claim) => claim.spare(8, 'normal'));
    assert.deepEqual(spares, [0, 1, 2]);

    for (const claim of claims) claim.admit();
    for (const claim of [...claims, ...claims]) claim.release();
    assert.equal(desk.order.spareOf(desk.ticket('a'), 8, 'normal'), 0);
    assert.ok(desk.order.isIdle);
  });

  it('grow by an eighth for each step below the highest priority, but are never all', () => {
    const desk = new Desk();
    desk.admit(desk.ticket(undefined, { priority: 'low' }));
    const low = desk.ticket(undefined, { priority: 'low' });

    assert.equal(desk.order.spareOf(low, 32, 'low'), 0);
    assert.equal(desk.order.spareOf(low, 32, 'normal'), 4);
    assert.equal(desk.order.spareOf(low, 32, 'high'), 8);
    assert.equal(desk.order.spareOf(low, 2, 'high'), 1);
    assert.equal(desk.order.spareOf(low, 1, 'high'), 0);
    assert.equal(desk.order.spareOf({ ...low, ...RATE }, 32, 'high'), 0);
  });
});

describe('the order for a rate', () => {
  it('lets a backlog go after the others, and ask later', () => {
    const desk = new Desk();
    desk.introduce('heavy', 'light');
    const [heavy] = desk.join('heavy', 9, RATE);
    const [light] = desk.join('light', 3, RATE);
    assert.ok(heavy && light);

    assert.equal(desk.order.delayMsOf(heavy), 50);
    assert.equal(desk.order.delayMsOf(light), 0);
    assert.equal(desk.serveClients(4), 'light light light heavy');
  });

  it('moves the next turn back by the cost', () => {
    const desk = new Desk();
    desk.introduce('large', 'small');
    desk.join('large', 2, { ...RATE, cost: 4 });
    desk.join('small', 8, RATE);

    assert.match(desk.serveClients(10), /^large( small){4,7} large/);
  });
});

describe('the request that a full limit loses', () => {
  it('is of the lowest priority, and then of the longest queue of any counter', () => {
    const desk = new Desk();
    desk.introduce('a', 'b');
    desk.join('a', 3);
    const longest = desk.join('b', 4, { counter: 'other' });
    const [low] = desk.join('a', 1, { priority: 'low' });
    assert.ok(low);

    assert.equal(desk.order.victim(), low);
    desk.order.remove(low);
    assert.equal(desk.order.victim(), longest.at(-1));
  });

  it('is the oldest stranger in a flood, because strangers count as one queue', () => {
    const desk = new Desk();
    desk.introduce('a');
    desk.join('a', 20);
    for (let i = 0; i < 21; i++) desk.join(`s${i}`);

    assert.equal(desk.order.victim()?.client, 's0');
  });
});

describe('a heap', () => {
  it('keeps its order while items change and leave, in logarithmic steps', () => {
    const count = 2_500;
    let comparisons = 0;
    const heap = new Heap<{ value: number }>((a, b) => {
      comparisons += 1;
      return a.value - b.value;
    });
    const items = Array.from({ length: count }, (_, i) => ({ value: (i * 7_919) % count }));
    for (const item of items) heap.put(item);

    for (const [i, item] of items.entries()) {
      comparisons = 0;
      item.value = (i * 104_729) % 1_000;
      if (i % 3 === 0) heap.delete(item);
      else heap.put(item);
      assert.ok(comparisons <= 3 * Math.log2(count));
    }

    const drained: number[] = [];
    for (let first = heap.first; first !== undefined; first = heap.first) {
      drained.push(first.value);
      heap.delete(first);
    }
    const kept = items.filter((_, i) => i % 3 !== 0).map(({ value }) => value);
    assert.deepEqual(
      drained,
      kept.sort((a, b) => a - b),
    );
  });
});
