/**
 * Whether a request counts as late if a block arrives after its connection was accepted. The
 * version of the block can be ahead of the store's clock, as after a failover from a primary whose
 * clock was ahead. The age of the block is then unknown, so only the age of the connection decides.
 */
import assert from 'node:assert/strict';
import { Server } from 'node:http';
import { Socket } from 'node:net';
import { describe, it } from 'node:test';
import { LateRequests } from '../../../src/accounts/writes/late-requests.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { RecordVersion } from '../../../src/customers/records/record-format.ts';
import { formatRecordId } from '../../../src/customers/records/record-format.ts';
import { MemoryRecordStore } from '../../../src/customers/records/record-store.ts';
import { Records } from '../../../src/customers/records/records.ts';

const BLOCK_ID = formatRecordId({ kind: 'block', client: 'ip=192.0.2.1' });

/** The ages in milliseconds at the time of the check. A block from the future is below 0. */
interface Ages {
  readonly connection: number;
  readonly block: number;
}

/** Accepts a connection, receives a block, and resolves with whether the request is late. */
function isLate(ages: Ages): Promise<boolean> {
  const clock = new VirtualClock();
  const store = Object.assign(new MemoryRecordStore(clock), { readClock: async () => clock.now() });
  const records = new Records(clock, store);
  // The server does not listen, and has none of the listeners that would read from the socket.
  const server = new Server().removeAllListeners('connection');
  const lateRequests = new LateRequests(server, records, clock);

  const socket = new Socket();
  server.emit('connection', socket);
  clock.advance(ages.connection);

  const block: RecordVersion = [BLOCK_ID, clock.now() - ages.block, {}];
  const [received] = records.replica.merge([block]);
  assert.ok(received !== undefined);
  return lateRequests.isRevokedSince(socket, received);
}

describe('a request that meets a block from a clock that is ahead', () => {
  it('passes if it has taken up to a second', async () => {
    assert.equal(await isLate({ connection: 50, block: -60_000 }), false);
    assert.equal(await isLate({ connection: 1_000, block: -60_000 }), false);
  });

  it('is late if it has taken longer', async () => {
    assert.equal(await isLate({ connection: 1_001, block: -60_000 }), true);
  });

  it('is late if the block is only ahead by the rounding of a clock', async () => {
    assert.equal(await isLate({ connection: 50, block: -1 }), true);
    assert.equal(await isLate({ connection: 50, block: -2 }), false);
  });
});

describe('a request that meets a block of a known age', () => {
  it('is late only if its connection is older than the block', async () => {
    assert.equal(await isLate({ connection: 50, block: 10 }), true);
    assert.equal(await isLate({ connection: 2_000, block: 3_000 }), false);
  });
});
