/** Files of IP addresses in the options of the library. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { it } from 'node:test';
import { createLimiter } from '../../src/library/index.ts';
import { request } from '../support/clients/http.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { eventually } from '../support/time/eventually.ts';

/** Express has no types. */
const express = createRequire(import.meta.url)('express');

it('trusts and excepts the addresses in files, and follows their changes', async (t) => {
  const directory = temporaryFolder('lists');
  const proxies = join(directory, 'proxies.txt');
  const crawlers = join(directory, 'crawlers.txt');
  writeFileSync(proxies, '127.0.0.1');
  writeFileSync(crawlers, '66.249.64.0/19');

  const limiter = createLimiter({
    rate: '1/1h',
    trustedProxies: [{ file: proxies }],
    except: { ip: { file: crawlers } },
  });
  t.after(limiter.close);
  const handler = (_: unknown, response: ServerResponse) => response.end();
  await using server = await startUpstream(express().use(limiter.express(), handler));
  const headers = { 'X-Forwarded-For': '66.249.66.1' };
  const status = async () => (await request({ port: server.port, headers })).status;
  assert.deepEqual([await status(), await status()], [200, 200]);

  writeFileSync(crawlers, '192.0.2.1');
  await eventually('the limit applies', async () => (await status()) === 429);
});
