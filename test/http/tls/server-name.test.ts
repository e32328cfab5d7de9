/** Reads the requested host from messages that OpenSSL has written, and from damaged copies. */
import assert from 'node:assert/strict';
import { Duplex } from 'node:stream';
import { test } from 'node:test';
import type { ConnectionOptions } from 'node:tls';
import { connect } from 'node:tls';
import { ClientHello } from '../../../src/http/tls/client-hello.ts';
import { serverNameIn } from '../../../src/http/tls/server-name.ts';

/** Returns the first message of a TLS client with these options. */
async function helloOf(options: ConnectionOptions): Promise<Buffer> {
  const sent = Promise.withResolvers<Buffer>();
  const socket = new Duplex({ read() {}, write: (chunk) => sent.resolve(chunk) });
  const client = connect({ ...options, socket }).on('error', () => {});
  const hello = new ClientHello();
  assert.equal(hello.add(await sent.promise), 'complete');
  client.destroy();
  return hello.message();
}

test('the host is read in lower case, with TLS 1.2 and 1.3', async () => {
  for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
    assert.equal(serverNameIn(await helloOf({ maxVersion, servername: 'A.test' })), 'a.test');
    assert.equal(serverNameIn(await helloOf({ maxVersion })), undefined);
  }
});

test('a message that is cut off or has a wrong byte causes no exception', async () => {
  const message = await helloOf({ servername: 'a.test' });
  for (let i = 0; i < message.length; i++) {
    assert.doesNotThrow(() => serverNameIn(message.subarray(0, i)));
    for (const byte of [0, 0xff]) {
      assert.doesNotThrow(() => serverNameIn(Buffer.from(message).fill(byte, i, i + 1)));
    }
  }
});
