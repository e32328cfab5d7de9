/** The keys of the cipher. `envelope.test.ts` has the format, the secrets and forged messages. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { PeerCipher } from '../../../../src/extensions/peers/wire/peer-cipher.ts';

const SECRETS = ['correct horse battery staple'];
const HEADER = 0x010203;
const NO_HEAD = new Uint8Array();

it('a sender draws a new salt when its nonces are used up, and its messages still open', () => {
  const sender = new PeerCipher(SECRETS, 2);
  const texts = ['a', 'b', 'c', 'd', 'e'];
  const messages = texts.map((text) => sender.encrypt(HEADER, NO_HEAD, Buffer.from(text), ''));

  const salts = messages.map((message) => message.toString('hex', 3, 19));
  assert.deepEqual(
    salts.map((salt) => salts.indexOf(salt)),
    [0, 0, 2, 2, 4],
  );

  const receiver = new PeerCipher(SECRETS);
  const opened = messages.toReversed().map((message) => String(receiver.decrypt(message, '')));
  assert.deepEqual(opened, texts.toReversed());
});

it('a damaged first message does not bind its salt to a wrong secret', () => {
  const message = new PeerCipher(SECRETS).encrypt(HEADER, NO_HEAD, Buffer.from('a'), 'context');
  const receiver = new PeerCipher(['another secret', ...SECRETS, 'a third secret']);

  assert.equal(receiver.decrypt(message, 'another context'), undefined);
  assert.equal(String(receiver.decrypt(message, 'context')), 'a');
});
