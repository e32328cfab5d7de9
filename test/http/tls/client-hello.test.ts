import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ClientHello } from '../../../src/http/tls/client-hello.ts';

/** A ClientHello with 300 bytes of content, which the reader does not interpret. */
const MESSAGE = Buffer.concat([Buffer.from([1, 0, 1, 44]), Buffer.alloc(300, 7)]);

function record(content: Buffer, type = 22): Buffer {
  const header = Buffer.from([type, 3, 1, 0, 0]);
  header.writeUInt16BE(content.length, 3);
  return Buffer.concat([header, content]);
}

function split(bytes: Buffer, size: number): Buffer[] {
  const count = Math.ceil(bytes.length / size);
  return Array.from({ length: count }, (_, i) => bytes.subarray(i * size, (i + 1) * size));
}

function stateOf(...parts: Buffer[]): string {
  return new ClientHello().add(Buffer.concat(parts));
}

describe('ClientHello', () => {
  it('is complete with its last byte, however it is split into records and segments', () => {
    for (const recordBytes of [1, 2, 3, 4, 5, 303, 304]) {
      const bytes = Buffer.concat(split(MESSAGE, recordBytes).map((part) => record(part)));
      for (const segmentBytes of [1, 2, 5, 7, 308, bytes.length]) {
        const hello = new ClientHello();
        const states = split(bytes, segmentBytes).map((segment) => hello.add(segment));
        assert.equal(states.pop(), 'complete');
        assert.ok(states.every((state) => state === 'incomplete'));
        assert.deepEqual(hello.bytes, bytes);
        assert.deepEqual(hello.message(), MESSAGE);
      }
    }
  });

  it('keeps at most twice its bytes in memory', () => {
    const hello = new ClientHello();
    for (const segment of split(record(MESSAGE), 50)) {
      hello.add(segment);
      assert.ok(hello.bytes.buffer.byteLength <= 2 * hello.bytes.length);
    }
  });

  it('keeps the bytes that follow it, up to a limit', () => {
    const hello = new ClientHello();
    const earlyData = record(Buffer.alloc(16_000), 23);
    hello.add(record(MESSAGE));
    assert.equal(hello.add(earlyData), 'complete');
    assert.deepEqual(hello.bytes, Buffer.concat([record(MESSAGE), earlyData]));
    assert.equal(hello.add(Buffer.alloc(50_000)), 'invalid');
  });

  it('tells other protocols from broken TLS', () => {
    const alert = record(Buffer.from([1, 90]), 21);
    assert.equal(stateOf(Buffer.from('GET / HTTP/1.1\r\n')), 'not-tls');
    assert.equal(stateOf(record(Buffer.from('hello'))), 'invalid');
    assert.equal(stateOf(record(Buffer.alloc(0)), record(MESSAGE)), 'invalid');
    assert.equal(stateOf(record(MESSAGE.subarray(0, 9)), alert), 'invalid');
  });
});
