/** h2spec checks that Sluice follows RFC 9113 and RFC 7541 at least as strictly as nginx does. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { promisify } from 'node:util';
import { freePort } from '../../support/free-port.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { respondsOk, startReadyServer } from '../../support/ready-server.ts';
import { requireServer } from '../../support/servers.ts';

const MODULE = 'github.com/summerwind/h2spec/cmd/h2spec@v2.2.1+incompatible';
const run = promisify(execFile);
/** They run at the same time, because each case that the server fails takes a second. */
const SECTIONS = [
  'generic',
  'hpack',
  'http2/3',
  'http2/4',
  'http2/5',
  'http2/6',
  'http2/7',
  ...['8.1/1', '8.1.2/1', '8.1.2.1', '8.1.2.2', '8.1.2.3', '8.1.2.6', '8.2'].map(
    (section) => `http2/${section}`,
  ),
];

/** @returns the program, or why it could not be installed */
async function installH2spec(
  dir: string,
): Promise<{ readonly program: string } | { readonly reason: string }> {
  try {
    await run(requireServer('go'), ['install', MODULE], {
      env: { ...process.env, GOBIN: dir },
      timeout: 180_000,
    });
    return { program: join(dir, 'h2spec') };
  } catch (error) {
    return {
      reason: error instanceof Error ? error.message.trim().replaceAll('\n', ' ') : String(error),
    };
  }
}

/** nginx with a page, over HTTP/1.1 and HTTP/2. */
async function startNginx(): Promise<
  AsyncDisposable & { readonly http1: number; readonly http2: number }
> {
  const dir = mkdtempSync(join(tmpdir(), 'sluice-nginx-'));
  for (const name of ['temp', 'site']) mkdirSync(join(dir, name));
  writeFileSync(join(dir, 'site/index.html'), 'x'.repeat(1_000));
  const http1 = await freePort();
  const http2 = await freePort();
  const temp = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (n) => `${n}_temp_path ${dir}/temp/${n};`,
  );
  writeFileSync(
    join(dir, 'nginx.conf'),
    `daemon off; master_process off; pid ${dir}/pid; error_log ${dir}/error.log;
     events { worker_connections 256; }
     http {
       access_log off; ${temp.join(' ')} root ${dir}/site;
       error_page 405 =200 $uri;
       server { listen 127.0.0.1:${http1}; }
       server { listen 127.0.0.1:${http2} http2; }
     }`,
  );
  const server = await startReadyServer({
    name: 'nginx',
    program: requireServer('nginx'),
    args: ['-p', dir, '-c', join(dir, 'nginx.conf'), '-e', join(dir, 'error.log')],
    dir,
    ready: () => respondsOk(`http://127.0.0.1:${http1}/`),
  });
  return { http1, http2, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

/**
 * Runs all cases.
 * @returns how many passed, and the failures
 */
async function check(
  program: string,
  port: number,
): Promise<{ readonly passed: number; readonly output: string }> {
  const outputs = await Promise.all(
    SECTIONS.map(async (section) => {
      // It exits with 1 if a case fails.
      const { stdout } = await run(program, [
        section,
        '-h',
        '127.0.0.1',
        '-p',
        String(port),
        '-o',
        '1',
      ]).catch((error: { readonly stdout: string }) => error);
      return stdout;
    }),
  );
  const passed = outputs.reduce((sum, output) => sum + Number(/(\d+) passed/.exec(output)?.[1]), 0);
  return { passed, output: outputs.map((output) => output.split('Failures:')[1] ?? '').join('') };
}

it('h2spec finds no more errors in Sluice than in nginx', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'sluice-h2spec-'));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  const installed = await installH2spec(dir);
  if ('reason' in installed) {
    t.skip(`h2spec cannot be installed: ${installed.reason}`);
    return;
  }
  await using nginx = await startNginx();
  await using gateway = await startGateway({
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      upstreams: { app: { servers: [`http://127.0.0.1:${nginx.http1}`] } },
      routes: [{ upstream: 'app' }],
    },
  });
  const ports = [nginx.http2, gateway.port];
  const [expected, actual] = await Promise.all(ports.map((port) => check(installed.program, port)));
  assert.ok(expected !== undefined && actual !== undefined);
  t.diagnostic(`passed: Sluice ${actual.passed}, nginx ${expected.passed}`);
  assert.ok(expected.passed > 100, expected.output);
  assert.ok(actual.passed >= expected.passed, actual.output);
});
