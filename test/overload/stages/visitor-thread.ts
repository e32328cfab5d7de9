/** The thread of a `Visitor`. It reports each response, and ends with its connection. */
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { parentPort, workerData } from 'node:worker_threads';
import { requestHead } from '../../support/inputs/wire.ts';
import { cpuMs } from '../../support/machine/proc.ts';
import type { MeasuredVisit, VisitorOptions } from './visitor.ts';

const PAUSE_MS = 4;

const { pid, port, path, identity }: VisitorOptions = workerData;
const address =
  path === undefined ? { host: '127.0.0.1', port, localAddress: '127.9.0.1' } : { path };
const socket =
  identity === undefined
    ? connect(address)
    : connectTls({ ...address, ...identity, rejectUnauthorized: false });
let cpuMsAtRequest = 0;

function ask(): void {
  socket.write(requestHead('GET /visit'));
  cpuMsAtRequest = cpuMs(pid);
}

socket.once(identity === undefined ? 'connect' : 'secureConnect', ask);
socket.on('error', () => {});
socket.on('data', (response) => {
  if (!response.includes('HTTP/1.1 200 ')) {
    socket.destroy();
    return;
  }
  const visit: MeasuredVisit = { stallMs: cpuMs(pid) - cpuMsAtRequest };
  parentPort?.postMessage(visit);
  setTimeout(ask, PAUSE_MS);
});
