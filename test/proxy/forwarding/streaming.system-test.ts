/**
 * Bounds the resident memory during large transfers. The test has a process of its own, because
 * memory that earlier tests have freed would hide the growth.
 *
 * @ownProcess It measures the memory of the process.
 */
import assert from 'node:assert/strict';
import { request as httpRequest } from 'node:http';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const MIB = 1_048_576;
const BIG = 128 * MIB;
const SMALL = 16 * MIB;
/** The memory is measured whenever this many bytes have arrived. */
const SAMPLE_BYTES = 8 * MIB;

setFlagsFromString('--expose-gc');
const collectGarbage: () => void = runInNewContext('gc');

/**
 * Returns the resident memory after a collection. Left alone, V8 keeps about 60 MiB of dead
 * buffers, which would look like a body that is being buffered.
 */
function residentBytes(): number {
  collectGarbage();
  return process.memoryUsage.rss();
}

test('a body of 128 MiB passes in either direction in constant memory', async (t) => {
  const samples: number[] = [];
  let unsampledBytes = 0;
  const onChunk = ({ length }: Buffer): void => {
    unsampledBytes += length;
    if (unsampledBytes < SAMPLE_BYTES) return;
    unsampledBytes = 0;
    samples.push(residentBytes());
  };

  const block = Buffer.alloc(MIB, 'x');
  await using upstream = await startUpstream((req, res) => {
    if (req.method === 'POST') {
      let size = 0;
      req.on('data', (chunk: Buffer) => {
        size += chunk.length;
      });
      req.on('data', onChunk);
      req.on('end', () => res.end(String(size)));
      return;
    }
    let left = (req.url === '/first' ? SMALL : BIG) / MIB;
    const push = (): void => {
      while (left > 0) {
        left--;
        if (!res.write(block)) {
          res.once('drain', push);
          return;
        }
      }
      res.end();
    };
    if (req.url === '/length') res.setHeader('content-length', BIG);
    push();
  });
  const { port, events } = await startProxyOnly(t, { servers: [upstream.url] });
  // The first transfers also load code and allocate the buffers that later ones use again.
  assert.equal(await download(port, '/first', onChunk), SMALL);
  const before = residentBytes();
  for (const path of ['/length', '/chunks']) assert.equal(await download(port, path, onChunk), BIG);
  assert.equal(await upload(port, block, true), String(BIG));
  assert.equal(await upload(port, block, false), String(BIG));

  const most = Math.max(...samples) - before;
  // Client, instance and upstream share this process. 64 MiB is half a body, and above what they
  // may buffer.
  assert.ok(most < 64 * MIB, `grew by ${Math.round(most / MIB)} MiB`);
  await eventually('five events', () => events.length === 5);
  assert.deepEqual(
    events.map((event) => Math.max(event.bytesIn, event.bytesOut)),
    [SMALL, BIG, BIG, BIG, BIG],
  );
});

function download(port: number, path: string, onChunk: (chunk: Buffer) => void): Promise<number> {
  return new Promise((resolve, reject) => {
    const req = httpRequest({ port, host: '127.0.0.1', path, agent: false }, (res) => {
      let size = 0;
      res.on('data', (chunk: Buffer) => {
        size += chunk.length;
      });
      res.on('data', onChunk);
      res.on('end', () => resolve(size));
      res.on('error', reject);
    });
    req.on('error', reject);
    req.end();
  });
}

function upload(port: number, block: Buffer, sized: boolean): Promise<string> {
  return new Promise((resolve, reject) => {
    const headers = sized ? { 'content-length': BIG } : {};
    const req = httpRequest(
      { port, host: '127.0.0.1', method: 'POST', agent: false, headers },
      (res) => {
        let text = '';
        res.on('data', (chunk: Buffer) => {
          text += chunk.toString();
        });
        res.on('end', () => resolve(text));
      },
    );
    req.on('error', reject);
    let left = BIG / block.length;
    const push = (): void => {
      while (left > 0) {
        left--;
        if (!req.write(block)) {
          req.once('drain', push);
          return;
        }
      }
      req.end();
    };
    push();
  });
}
