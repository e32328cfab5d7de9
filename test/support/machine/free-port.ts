/**
 * Gives each test process its own block of ports, so that a server finds its port free again after
 * a restart. A process holds its block by listening on the first port, which also keeps separate
 * runs apart. NODE_TEST_WORKER_ID cannot select the block, because files that run at the same time
 * can share an ID.
 */
import { once } from 'node:events';
import type { Server } from 'node:net';
import { createServer } from 'node:net';

/** The blocks lie below the ephemeral ports of Linux, which start at 32,768. */
const FIRST_PORT = 15_000;
const BLOCKS = 68;
const BLOCK_SIZE = 250;

let block: Promise<number> | undefined;
let portsTried = 0;

/** Returns a free TCP port of 127.0.0.1 that no other test file uses. */
export async function freePort(): Promise<number> {
  block ??= claimBlock();
  const heldPort = await block;

  for (let attempt = 1; attempt < BLOCK_SIZE; attempt++) {
    const port = heldPort + 1 + (portsTried++ % (BLOCK_SIZE - 1));
    const probe = await listenIfFree(port);
    if (probe === undefined) continue;

    await once(probe.close(), 'close');
    return port;
  }
  throw new Error(`all ${BLOCK_SIZE} ports from ${heldPort} are in use`);
}

/** Returns the first port of a block, which this process holds until it ends. */
async function claimBlock(): Promise<number> {
  for (let attempt = 0; attempt < BLOCKS; attempt++) {
    // The process ID spreads the claims: the ports of a file that has just ended may be busy.
    const port = FIRST_PORT + ((process.pid + attempt) % BLOCKS) * BLOCK_SIZE;
    const holder = await listenIfFree(port);
    if (holder === undefined) continue;

    holder.unref();
    return port;
  }
  throw new Error(`other processes hold all ${BLOCKS} blocks of ports from ${FIRST_PORT}`);
}

async function listenIfFree(port: number): Promise<Server | undefined> {
  const server = createServer((socket) => socket.destroy());
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening');
    return server;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EADDRINUSE') return undefined;
    throw error;
  }
}
