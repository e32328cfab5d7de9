/**
 * Safe ways to end streams and sessions of `node:http2`.
 *
 * Their listeners, and the code that awaits their events, run inside the parser of nghttp2. If such
 * code resets a stream, Node.js 24 frees the stream while the parser still writes to it, and the
 * process can crash later. These functions therefore wait until the parser has returned.
 */
import type { ClientHttp2Session, Http2Session, Http2Stream } from 'node:http2';
import { connect } from 'node:http2';
import type { TestContext } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';

/** Resets a stream with an error code of HTTP/2. */
export function resetStream(stream: Http2Stream, code: number): void {
  setImmediate(() => stream.close(code));
}

/** Destroys a session with all of its streams. */
export async function destroySession(session: Http2Session | undefined): Promise<void> {
  await nextIteration();
  session?.destroy();
}

/** Opens a session that is destroyed when the test ends. Its streams report its errors. */
export function openSession(
  t: TestContext,
  ...target: Parameters<typeof connect>
): ClientHttp2Session {
  const session = connect(...target);
  session.on('error', () => {});
  t.after(() => destroySession(session));
  return session;
}
