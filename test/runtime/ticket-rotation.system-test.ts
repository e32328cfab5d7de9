/** The rotation of the keys of TLS session tickets in a real gateway. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { connect } from 'node:tls';
import { TICKET_KEY_ROTATION_MS } from '../../src/http/tls/ticket-keys.ts';
import { createCertificates } from '../support/inputs/certificates.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { eventually } from '../support/time/eventually.ts';

const files = await createCertificates();
const ca = readFileSync(files.ca, 'utf8');
const folder = temporaryFolder('tickets');
after(() => files.remove());

/** Lets SIGUSR2 fire the timer of the rotation, and lets each worker report when it listens. */
const preload = join(folder, 'preload.cjs');
writeFileSync(
  preload,
  `const original = setInterval;
  globalThis.setInterval = (callback, ms) => {
    if (ms === ${TICKET_KEY_ROTATION_MS}) process.on('SIGUSR2', callback);
    return original(callback, ms);
  };
  require('node:cluster').on('listening', ({ process }) => console.error('worker', process.pid));`,
);

function start(workers: number): Promise<Gateway> {
  return startAsChildProcess({
    env: { NODE_OPTIONS: `--require ${preload}` },
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      tls: { certificates: [{ cert: files.cert, key: files.key }] },
      workers,
      routes: [{ respond: {} }],
    },
  });
}

async function newSession({ port }: Gateway): Promise<Buffer> {
  const socket = connect({ host: '127.0.0.1', port, ca });
  const [session] = await once(socket, 'session');
  socket.destroy();
  return session;
}

async function resumes({ port }: Gateway, session: Buffer): Promise<boolean> {
  const socket = connect({ host: '127.0.0.1', port, ca, session });
  await once(socket, 'secureConnect');
  const isResumed = socket.isSessionReused();
  socket.destroy();
  return isResumed;
}

async function untilRefused(gateway: Gateway, session: Buffer): Promise<void> {
  await eventually('the session is refused', async () => !(await resumes(gateway, session)));
}

/** Waits until a gateway has had `count` workers, and returns their process IDs. */
async function workersOf(gateway: Gateway, count: number): Promise<number[]> {
  const pids = (): number[] =>
    Array.from(gateway.stderr().matchAll(/^worker (\d+)\n/gm), ([, pid]) => Number(pid));
  await eventually(`${count} workers have listened`, () => pids().length === count);
  return pids();
}

/** Runs `work` while a worker is stopped, so that the other worker accepts all connections. */
async function without<T>(pid: number, work: () => Promise<T>): Promise<T> {
  process.kill(pid, 'SIGSTOP');
  try {
    const status = (): string => readFileSync(`/proc/${pid}/status`, 'utf8');
    await eventually('the worker has stopped', () => status().includes('(stopped)'));
    return await work();
  } finally {
    process.kill(pid, 'SIGCONT');
  }
}

describe('the rotation of ticket keys', () => {
  it('ends earlier sessions, and later sessions can be resumed', async () => {
    await using gateway = await start(1);
    const earlier = await newSession(gateway);
    assert.equal(await resumes(gateway, earlier), true);

    gateway.signal('SIGUSR2');
    await untilRefused(gateway, earlier);
    assert.equal(await resumes(gateway, await newSession(gateway)), true);
  });

  it('gives the same keys to all workers, including frozen and replaced ones', async () => {
    await using gateway = await start(2);
    const [first, second] = await workersOf(gateway, 2);
    assert.ok(first !== undefined && second !== undefined);
    const earlier = await newSession(gateway);

    const later = await without(second, async () => {
      assert.equal(await resumes(gateway, earlier), true);
      gateway.signal('SIGUSR2');
      await untilRefused(gateway, earlier);
      return newSession(gateway);
    });

    await without(first, async () => {
      await untilRefused(gateway, earlier);
      assert.equal(await resumes(gateway, later), true);

      process.kill(second, 'SIGKILL');
      await workersOf(gateway, 3);
      assert.equal(await resumes(gateway, later), true);
      assert.equal(await resumes(gateway, earlier), false);
    });
  });
});
