import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readableLine } from '../../src/telemetry/readable-line.ts';

const time = new Date(2026, 0, 2, 13, 4, 5).toISOString();
const readable = (fields: object): string =>
  readableLine(`${JSON.stringify({ level: 'info', time, ...fields })}\n`);

describe('readableLine', () => {
  it('shows the local time, the level, the message and the fields', () => {
    const fields = { reason: 'no route', error: { code: 'E1' }, peers: ['a', 'b'], left: [] };
    assert.equal(
      readable({ level: 'warn', ...fields, msg: 'peer failed' }),
      '13:04:05 warn  peer failed reason="no route" error.code=E1 peers=a,b left=[]\n',
    );
  });

  it('shows a request without the details for analysis', () => {
    const request = { method: 'GET', path: '/a', client: '::1', durationMs: 0.42, msg: 'request' };
    assert.equal(
      readable({ ...request, status: 200, outcome: 'allowed', bytesIn: 0, route: 'all' }),
      '13:04:05 info  200 GET /a from ::1 0.4 ms\n',
    );
    assert.equal(
      readable({ ...request, status: 429, outcome: 'denied', limits: ['login'] }),
      '13:04:05 info  429 GET /a from ::1 0.4 ms denied limits=login\n',
    );
  });

  it('escapes control characters in messages, names and values', () => {
    const text = 'a\x1b[2J\n\r\x7f\x9b\u202e\u2028\u{e0041}';
    const line = readable({ [text]: text, nested: { list: [text] }, msg: text });
    assert.match(line, /^[ -~]+\n$/);
    assert.ok(line.includes(String.raw`a\u001b[2J\n\r\u007f\u009b\u202e\u2028\udb40\udc41`));
  });

  it('gives each frame of a stack a line', () => {
    assert.equal(
      readable({ level: 'error', stack: 'at a\nat b', msg: 'unexpected error' }),
      '13:04:05 error unexpected error\n    at a\n    at b\n',
    );
  });
});
