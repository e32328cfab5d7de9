/** Several bodies in one message between leaders. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { PeerLink } from '../../../../../src/extensions/peers/leaders/wire/peer-link.ts';
import type { Receiver } from '../../../../../src/extensions/peers/peer.ts';

const PEER = { address: '10.0.0.1:7946', incarnation: 1 };
const MAX_PAYLOAD = 100;

/** Sends bodies through a link to itself. Returns what has arrived, and the payload sizes. */
function sendAll(bodies: readonly string[]) {
  let receiver: Receiver | undefined;
  const messages: number[] = [];
  const requests: number[] = [];
  const link = new PeerLink({
    maxPayload: MAX_PAYLOAD,
    maxRequest: 10 * MAX_PAYLOAD,
    receive: (added) => {
      receiver = added;
    },
    send: (_to, payload) => {
      messages.push(payload.length);
      receiver?.message(PEER, payload);
    },
    request: async (_to, payload) => {
      requests.push(payload.length);
      return receiver?.request?.(PEER, payload) ?? new Uint8Array();
    },
  });
  const received: unknown[] = [];
  link.on('replicate', (_from, body) => received.push(body));
  link.sendAll(PEER.address, 'replicate', bodies);
  return { received, messages, requests };
}

it('small bodies share messages that fit, and arrive in their order', () => {
  const bodies = Array.from({ length: 16 }, (_, i) => `née ${10 + i}`);
  const { received, messages, requests } = sendAll(bodies);
  assert.deepEqual(received, bodies);
  assert.deepEqual(messages, [93, 93]);
  assert.deepEqual(requests, []);
});

it('a body that fits into no message travels alone, as a request', () => {
  const bodies = ['first', 'x'.repeat(MAX_PAYLOAD), 'last'];
  const { received, messages, requests } = sendAll(bodies);
  assert.deepEqual(received, bodies);
  assert.equal(messages.length, 2);
  assert.equal(requests.length, 1);
});
