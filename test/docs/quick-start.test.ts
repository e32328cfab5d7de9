/** Follows the README, and compares the responses. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { readPage } from '../support/docs/markdown.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';

it('the eleventh request gets the 429 of the README', async () => {
  await using gateway = await startAsChildProcess({
    args: ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'],
  });
  const block = readPage('README.md').blocks.find(({ info }) => info === 'console');
  const [command = '', shown] = (block?.text ?? '').split('\n');
  assert.match(command, /:8080\/\?\[1-11\]'/);

  const statuses: number[] = [];
  for (let i = 0; i < 11; i++) statuses.push((await request({ port: gateway.port })).status);
  assert.equal(statuses.join(' '), shown);
});
