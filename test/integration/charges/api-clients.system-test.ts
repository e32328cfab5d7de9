/**
 * Python clients of Vault and Docker work through Sluice. The server is a stand-in that speaks both
 * protocols.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { startRawUpstream } from '../../proxy/helpers.ts';
import { startApp } from '../../support/app.ts';
import { requireServer } from '../../support/servers.ts';

const SCRIPT = fileURLToPath(new URL('../../support/api_clients.py', import.meta.url));
const START = '{"Tty": true, "Detach": false}';

function json(text: string): string {
  return (
    `HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n` +
    `Content-Length: ${text.length}\r\n\r\n${text}`
  );
}

test('Vault lists secrets, and docker exec passes its input', async (t) => {
  requireServer('python3-docker');
  requireServer('python3-hvac');
  // The server of Node.js does not support LIST.
  const server = await startRawUpstream(t, (socket) => {
    let received = '';
    socket.on('data', (chunk) => {
      received += chunk.toString();
      const startsExec =
        received.startsWith('POST /v1.41/exec/e1/start ') && /\r\nUpgrade: tcp\r\n/i.test(received);
      if (received.startsWith('LIST /v1/secret/app '))
        socket.write(json('{"data":{"keys":["db","mail"]}}'));
      else if (received.startsWith('POST /v1.41/containers/app/exec '))
        socket.write(json('{"Id":"e1"}'));
      else if (startsExec && received.endsWith(START)) {
        socket.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n');
        socket.removeAllListeners('data').on('data', (input) => socket.write(`got ${input}`));
      } else return;
      received = '';
    });
  });
  await using app = await startApp({
    upstreams: { apis: { servers: [server.origin] } },
    routes: [{ match: { method: ['LIST', 'POST'] }, upstream: 'apis' }],
  });
  // The Python of Debian, which has these packages.
  const { stdout } = await promisify(execFile)('/usr/bin/python3', [SCRIPT, String(app.port)], {
    timeout: 10_000,
  });
  assert.deepEqual(JSON.parse(stdout), { secrets: ['db', 'mail'], output: 'got input\n' });
});
