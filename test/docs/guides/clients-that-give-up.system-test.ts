/** Each guide that sets `abandonTimeout` also says where a long poll belongs. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { describe, it } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { RawClient } from '../../support/clients/raw-http.ts';
import { configOf, GUIDES, readFinalFile } from '../../support/docs/guide.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const PAGES = 12;
const FIELDS = 'Host: h\r\nX-Tenant: a\r\nContent-Length: 0\r\n\r\n';
const SITES = [
  { guide: GUIDES.login, poll: 'GET /poll', work: 'POST /login' },
  { guide: GUIDES.tenants, poll: 'GET /streams/poll', work: 'GET /report' },
  { guide: GUIDES.website, poll: 'GET /downloads/poll', work: 'GET /report' },
];

for (const { guide, poll, work } of SITES) {
  describe(`the file of ${guide}`, () => {
    it('cancels long polls with their pages, but waits for slow work', async (t) => {
      const open = new Set<ServerResponse>();
      await using application = await startUpstream((message, response) => {
        if (message.url === '/') return void response.end();
        open.add(response.on('close', () => open.delete(response)));
      });
      await using app = await startInProcess(
        configOf(readFinalFile(guide), {
          'http://127.0.0.1:3000': application.url,
          // On a busy machine, the timeout must not end during the test.
          'abandonTimeout: 30s': 'abandonTimeout: 10m, timeout: 10m',
        }),
      );
      const leave = async (target: string): Promise<void> => {
        const client = await RawClient.open(t, app.port);
        client.send(`${target} HTTP/1.1\r\n${FIELDS}`);
        await eventually('the application has the request', () => open.size === 1);
        client.socket.end();
        await client.closed();
      };
      const openPage = async (): Promise<number> =>
        (await request({ port: app.port, headers: { 'X-Tenant': 'a' } })).status;

      for (let page = 0; page < PAGES; page++) {
        assert.equal(await openPage(), 200);
        await leave(poll);
        await eventually('the long poll is canceled', () => open.size === 0);
      }

      await leave(work);
      assert.equal(await openPage(), 200);
      assert.equal(open.size, 1);
    });
  });
}
