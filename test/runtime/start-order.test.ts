/** The order in which an instance starts. */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { AddressInfo, Server } from 'node:net';
import { it } from 'node:test';
import type { FastifyInstance } from 'fastify';
import { startInProcess } from '../support/instances/app.ts';
import { freePort } from '../support/machine/free-port.ts';

it('builds the admin server before peers can call, and opens its port afterwards', async (t) => {
  const steps: (string | number)[] = [];
  function observe<Message>(channel: string, onMessage: (message: Message) => void): void {
    const listener = (message: unknown): void => onMessage(message as Message);
    subscribe(channel, listener);
    t.after(() => unsubscribe(channel, listener));
  }

  const peerPort = await freePort();
  const peer = `127.0.0.1:${peerPort}`;
  observe<{ fastify: FastifyInstance }>('fastify.initialization', ({ fastify }) => {
    fastify.addHook('onReady', async () => void steps.push('admin server built'));
  });
  observe<{ server: Server }>('tracing:net.server.listen:asyncEnd', ({ server }) => {
    steps.push((server.address() as AddressInfo).port);
  });

  await using app = await startInProcess({
    peers: { listen: peer, secret: 'x'.repeat(32), discovery: { hosts: [peer] } },
    routes: [{ respond: {}, limits: ['all'] }],
    limits: { all: { key: 'global', rate: '2/1h', sharing: 'random-leaders' } },
  });

  assert.deepEqual(steps, ['admin server built', peerPort, app.adminPort, app.port]);
});
