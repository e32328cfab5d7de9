import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import { openSession } from '../../support/clients/node-http2.ts';
import { FRAMES, frame, headers, POST, RawHttp2Client } from '../../support/clients/raw-http2.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import { DENIED, limitSet } from '../../support/stand-ins/limit-set.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

describe('an HTTP/2 session', { concurrency: true }, () => {
  test('returns to the window of the connection what was sent, not more', async (t) => {
    let decide = (_: RequestDecision): void => {};
    const limits = limitSet(
      () =>
        new Promise((resolve) => {
          decide = resolve;
        }),
    );
    const { port, gateway } = await startProxyOnly(t, { limits });
    const client = await RawHttp2Client.connect(t, port);
    const body = frame(FRAMES.data, 0, 1, 'x'.repeat(16_384));
    let sent = 0;
    for (let id = 1; id < 120; id += 2) {
      const data = body.slice(0, 5) + frame(0, 0, id).slice(5) + body.slice(9);
      client.send(headers(id, POST, 0) + data + data.slice(0, 8_000));
      await eventually('the request', () => gateway.inFlight === 1);
      decide(DENIED);
      assert.equal(await client.status(id), 429);
      client.send(data.slice(8_000) + data);
      sent += 3 * 16_384;
    }
    client.send(frame(FRAMES.ping, 0, 0, '12345678'));
    await client.frame(FRAMES.ping);
    // The first one enlarges the window.
    const updates = client.ofType(FRAMES.windowUpdate, 0).slice(1);
    const returned = updates.reduce((sum, { payload }) => sum + payload.readUInt32BE(), 0);
    assert.ok(returned <= sent && returned > sent - 524_288, `${returned} of ${sent}`);
  });

  test('accepts content from a trusted proxy while some requests are not read', async (t) => {
    const limits = limitSet(() => new Promise(() => {}));
    const { port, gateway } = await startProxyOnly(t, { limits, trustedProxies: ['127.0.0.1'] });
    const client = await RawHttp2Client.connect(t, port);
    const body = frame(FRAMES.data, 0, 1, 'x'.repeat(16_384));
    for (let id = 1; id < 20; id += 2) {
      const data = body.slice(0, 5) + frame(0, 0, id).slice(5) + body.slice(9);
      client.send(headers(id, POST, 0) + data.repeat(16));
    }
    await eventually('the requests', () => gateway.inFlight === 10);
    client.send(frame(FRAMES.ping, 0, 0, '12345678'));
    await client.frame(FRAMES.ping);
    assert.equal(client.ofType(FRAMES.goaway).length, 0);
  });

  test('keeps its header compression correct when streams are aborted', async (t) => {
    await using upstream = await startUpstream(({ url = '' }, response) => {
      const fields = { 'x-path': url, 'x-group': url.slice(0, 2), [`x-${url.slice(-1)}`]: 'same' };
      systemClock.after(Number(url.slice(-1)) % 3, () => response.writeHead(200, fields).end(url));
    });
    const { port } = await startProxyOnly(t, { servers: [upstream.url] });
    const session = openSession(t, `http://127.0.0.1:${port}`);
    const request = (path: string, isAborted: boolean): Promise<void> =>
      new Promise((resolve, reject) => {
        const stream = session.request({ ':path': path });
        let group: unknown;
        stream.on('response', (fields) => {
          group = [fields['x-path'], fields['x-group'], fields[`x-${path.slice(-1)}`]];
        });
        stream.on('error', reject).resume();
        stream.on('close', () => {
          if (!isAborted) assert.deepEqual(group, [path, path.slice(0, 2), 'same']);
          resolve();
        });
        if (isAborted) systemClock.after(Number(path.slice(-1)) % 4, () => stream.close(8));
      });
    for (let round = 0; round < 5; round++) {
      await Promise.all(Array.from({ length: 50 }, (_, i) => request(`/${i}`, i % 3 === 0)));
    }
  });
});
