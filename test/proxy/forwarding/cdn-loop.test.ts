/** Requests that return to Sluice, and the CDN-Loop field that reveals them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { rawRequest, values } from '../../support/clients/raw-http.ts';
import { startProxyOnly } from '../../support/instances/proxy.ts';
import type { Echoed } from '../../support/stand-ins/upstream.ts';
import { echo, startUpstream } from '../../support/stand-ins/upstream.ts';

function requestWith(...fields: string[]): string {
  return ['GET / HTTP/1.1', 'Host: h', ...fields, '', ''].join('\r\n');
}

test('a loop ends with a 508 after ten passes, whatever the client sends', async (t) => {
  const { gateway, port, snapshot, events, event } = await startProxyOnly(t, {});
  gateway.apply(snapshot({ servers: [`http://127.0.0.1:${port}`] }));

  for (const field of ['Accept: */*', 'Connection: cdn-loop', 'CDN-Loop: other; open="']) {
    const { status, body } = await rawRequest(t, port, requestWith(field));

    assert.equal(status, 508, field);
    assert.equal(JSON.parse(body).code, 'loop_detected');
    await event(10);
    const forwarded = events.splice(0).filter(({ upstream }) => upstream !== undefined);
    assert.equal(forwarded.length, 10, field);
  }
});

test('nine passes and any entries of other proxies are forwarded, in one field', async (t) => {
  await using upstream = await startUpstream(echo);
  const { port } = await startProxyOnly(t, { servers: [upstream.url] });
  const entries = Array(9).fill('cloudflare; loops=1,sluice , sluice.example, my-sluice');
  const fields = entries.map((entry) => `cdn-loop: ${entry}`);

  const { status, body } = await rawRequest(t, port, requestWith(...fields));

  assert.equal(status, 200);
  const { rawHeaders }: Echoed = JSON.parse(body);
  assert.deepEqual(values(rawHeaders, 'cdn-loop'), [[...entries, 'sluice'].join(', ')]);
  assert.equal((await rawRequest(t, port, requestWith(...fields, 'CDN-Loop: sluice'))).status, 508);
});
