/** Runs the first step of the guide to a website behind a real nginx. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get } from 'node:http';
import { it } from 'node:test';
import { configOf, GUIDES } from '../../support/docs/guide.ts';
import { readRecipe } from '../../support/docs/markdown.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runSluice } from '../../support/instances/gateway-process.ts';
import type { Nginx } from '../../support/servers/nginx.ts';
import { startNginx } from '../../support/servers/nginx.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const GUIDE = GUIDES.website;
const STEP = '1. Watch your traffic in shadow mode';
const OTHER_VISITOR = '192.0.2.2';

/** Starts nginx with the `location` of the guide in front of an instance. */
function startNginxBefore(app: RunningApp): Promise<Nginx> {
  const location = readRecipe(STEP, GUIDE, 'nginx');
  return startNginx(`server { listen 80; ${location.replace('http://127.0.0.1:8080', app.url)} }`);
}

it('finds the IP address of a visitor behind nginx, whatever it forges', async () => {
  await using application = await startUpstream();
  const replacements = { 'http://127.0.0.1:3000': application.url };
  await using app = await startInProcess(configOf(readRecipe(STEP, GUIDE), replacements));
  await using nginx = await startNginxBefore(app);

  const headers = { 'X-Forwarded-For': OTHER_VISITOR };
  const target = { host: '127.0.0.1', port: nginx.port, localAddress: '127.0.0.7', headers };
  const [response] = await once(get({ ...target, agent: false }), 'response');
  assert.equal(response.resume().statusCode, 200);

  const admin = `127.0.0.1:${app.adminPort}`;
  const { stdout } = await runSluice(['top', '--once', '--limit', 'pages', '--admin', admin]);
  assert.match(stdout, /127\.0\.0\.7/);
  assert.ok(!stdout.includes(OTHER_VISITOR), stdout);
});
