/** gunicorn removes the value of the header SCRIPT_NAME from the start of the path. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startReadyServer } from '../../support/servers/ready-server.ts';
import { requireServer } from '../../support/servers/servers.ts';

const APP = `
def application(environ, start_response):
    start_response("200 OK", [])
    names = ["PATH_INFO", "HTTP_PATH_INFO", "HTTP_X_SCRIPT_NAME"]
    return [" ".join(environ[name] for name in names if name in environ).encode()]
`;

test('only a route can set SCRIPT_NAME, so gunicorn serves the path that rules see', async () => {
  const dir = temporaryFolder('script-name');
  writeFileSync(join(dir, 'app.py'), APP);
  const port = await freePort();
  await using _gunicorn = await startReadyServer({
    name: 'gunicorn',
    program: requireServer('gunicorn'),
    args: ['--bind', `127.0.0.1:${port}`, 'app:application'],
    dir,
    ready: async () => (await request({ port })).status === 200,
    // SIGKILL would leave its worker running.
    stopSignal: 'SIGQUIT',
  });
  const mounted = { match: { path: '/shop/*' }, requestHeaders: { set: { SCRIPT_NAME: '/shop' } } };
  await using app = await startInProcess({
    // A proxy in front of Sluice may pass on the headers of a client.
    trustedProxies: ['127.0.0.1'],
    upstreams: { app: { servers: [`http://127.0.0.1:${port}`] } },
    routes: [{ ...mounted, upstream: 'app' }, { upstream: 'app' }],
  });
  const served = async (path: string, headers: Record<string, string>) =>
    (await request({ port: app.port, path, headers })).text();

  assert.equal(await served('/x/admin', { SCRIPT_NAME: '/x' }), '/x/admin');
  assert.equal(await served('/x/admin', { script_name: '/x', PATH_INFO: '/admin' }), '/x/admin');
  assert.equal(await served('/x/admin', { 'X-Script-Name': 'kept' }), '/x/admin kept');
  assert.equal(await served('/shop/x/admin', { SCRIPT_NAME: '/shop/x' }), '/x/admin');
});
