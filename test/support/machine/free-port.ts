/**
 * Gives each test process its own blocks of ports, so that a server finds its port free again after
 * a restart, and a closed port stays closed. A process holds a block by listening on its first
 * port, which also keeps separate runs apart. NODE_TEST_WORKER_ID cannot select the block, because
 * files that run at the same time can share an ID.
 *
 * A node of Redis Cluster also listens on its port plus 10,000, for the cluster bus. That second
 * port comes with every port: the blocks span only 10,000 ports, and nothing else uses the next
 * 10,000, which still lie below the ephemeral ports of Linux.
 */
import { once } from 'node:events';
import type { Server } from 'node:net';
import { createServer } from 'node:net';

const BLOCKS = 40;
const BLOCK_SIZE = 250;
const BUS_OFFSET = 10_000;

export const FIRST_PORT = 12_000;
export const LAST_PORT = FIRST_PORT + BLOCKS * BLOCK_SIZE - 1;

const ports = unusedPorts();

/** Returns a free port of 127.0.0.1, which no other call and no other test process gets. */
export async function freePort(): Promise<number> {
  const { done, value } = await ports.next();
  if (done) throw new Error(`all ports from ${FIRST_PORT} to ${LAST_PORT} are taken`);
  return value;
}

/** Claims one block after the other, and holds each until the process ends. */
async function* unusedPorts(): AsyncGenerator<number, void> {
  for (let attempt = 0; attempt < BLOCKS; attempt++) {
    // The process ID spreads the claims: the ports of a file that has just ended may be busy.
    const heldPort = FIRST_PORT + ((process.pid + attempt) % BLOCKS) * BLOCK_SIZE;
    const holder = await listenIfFree(heldPort);
    if (holder === undefined) continue;

    holder.unref();
    for (let port = heldPort + 1; port < heldPort + BLOCK_SIZE; port++) {
      if ((await isFree(port)) && (await isFree(port + BUS_OFFSET))) yield port;
    }
  }
}

async function isFree(port: number): Promise<boolean> {
  const probe = await listenIfFree(port);
  if (probe === undefined) return false;

  await once(probe.close(), 'close');
  return true;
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
