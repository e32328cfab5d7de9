/** Follows the README, and compares the responses. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { startGateway } from '../support/gateway-process.ts';
import { request } from '../support/http.ts';
import { readPage } from './markdown.ts';

it('the eleventh request gets the 429 of the README', async () => {
  await using gateway = await startGateway({
    args: ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'],
  });
  const block = readPage('README.md').blocks.find(({ info }) => info === 'console');
  const [command = '', ...shown] = (block?.text ?? '')
    .split('\n')
    .filter((line) => !['', '…'].includes(line));
  assert.match(command, /\?\[1-11\]'$/);
  for (let i = 0; i < 10; i++) assert.equal((await request({ port: gateway.port })).status, 200);
  const { status, reason, fields } = await request({ port: gateway.port });
  const received = [`HTTP/1.1 ${status} ${reason}`, ...fields.map((field) => field.join(': '))].map(
    timeless,
  );
  assert.equal(shown.length, 3);
  assert.deepEqual(
    received.filter((line) => shown.map(timeless).includes(line)),
    shown.map(timeless),
  );
});

/** Replaces the number of seconds until a retry. */
function timeless(line: string): string {
  return line.replace(/(?<=;w=|After: )\d+$/, 'N');
}
