/** The Python client of Vault, which sends the method LIST, works through Sluice. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { startInProcess } from '../../support/instances/app.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { startRawUpstream } from '../../support/stand-ins/raw-upstream.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const SCRIPT = fileURLToPath(new URL('../../support/clients/vault_client.py', import.meta.url));

function json(text: string): string {
  return (
    `HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n` +
    `Content-Length: ${text.length}\r\n\r\n${text}`
  );
}

test('Vault lists secrets', async () => {
  requireServer('python3-hvac');
  // The server of Node.js does not support LIST.
  await using server = await startRawUpstream((socket) => {
    let received = '';
    socket.on('data', (chunk) => {
      received += chunk.toString();
      if (received.startsWith('LIST /v1/secret/app ') && received.endsWith('\r\n\r\n'))
        socket.write(json('{"data":{"keys":["db","mail"]}}'));
    });
  });
  await using app = await startInProcess({
    upstreams: { apis: { servers: [server.url] } },
    routes: [{ match: { method: ['LIST'] }, upstream: 'apis' }],
  });
  // The Python of Debian, which has this package.
  const { stdout } = await promisify(execFile)('/usr/bin/python3', [SCRIPT, String(app.port)], {
    timeout: PATIENCE_MS,
  });
  assert.deepEqual(JSON.parse(stdout), ['db', 'mail']);
});
