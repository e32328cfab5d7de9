/** h2spec checks that Sluice follows RFC 9113 and RFC 7541, except in the cases named here. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { promisify } from 'node:util';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { respondsOk, startReadyServer } from '../../support/servers/ready-server.ts';
import { requireServer } from '../../support/servers/servers.ts';

const run = promisify(execFile);

/** The number of cases in h2spec 2.2.1. */
const CASE_COUNT = 145;
/** How long h2spec waits for a frame. A busy machine can exceed its default of 2 s. */
const TIMEOUT_SECONDS = 10;

/** The cases that may fail, each with its section and its title. */
const MAY_FAIL: readonly string[] = [
  // The port also serves HTTP/1.1, so an invalid preface gets an error response in that protocol.
  'http2/3.5: Sends invalid connection preface',
];

interface CaseResult {
  readonly name: string;
  /** What h2spec reports about a failed or skipped case. It is empty if the case has passed. */
  readonly problem: string;
}

/** Starts nginx with a page, as the upstream. */
async function startNginx(): Promise<AsyncDisposable & { readonly port: number }> {
  const dir = temporaryFolder('nginx');
  for (const name of ['temp', 'site']) mkdirSync(join(dir, name));
  writeFileSync(join(dir, 'site/index.html'), 'x'.repeat(1_000));
  const port = await freePort();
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
       server { listen 127.0.0.1:${port}; }
     }`,
  );
  const server = await startReadyServer({
    name: 'nginx',
    program: requireServer('nginx'),
    args: ['-p', dir, '-c', join(dir, 'nginx.conf'), '-e', join(dir, 'error.log')],
    dir,
    ready: () => respondsOk(`http://127.0.0.1:${port}/`),
  });
  return { port, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}

/** Runs all cases against a port. h2spec writes its results to the file `report`. */
async function runCases(program: string, port: number, report: string): Promise<CaseResult[]> {
  const target = ['--host=127.0.0.1', `--port=${port}`];
  try {
    await run(program, [...target, `--timeout=${TIMEOUT_SECONDS}`, `--junit-report=${report}`]);
  } catch (error) {
    // h2spec exits with 1 if a case fails, but it writes the report only after a complete run.
    if (!existsSync(report)) throw error;
  }

  const cases = readFileSync(report, 'utf8').matchAll(
    /<testcase package="(.*?)" classname="(.*?)".*?>(.*?)<\/testcase>/gs,
  );
  return Array.from(cases, ([, section, title, problem]) => {
    assert.ok(problem !== undefined);
    return { name: `${section}: ${title}`, problem: problem.trim() };
  });
}

it('Sluice passes all cases of h2spec, except for the known deviations', async (t) => {
  const program = requireServer('h2spec');
  const dir = temporaryFolder('h2spec');
  await using nginx = await startNginx();
  await using gateway = await startAsChildProcess({
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      // h2spec would take a connection that closes after a timeout for a detected error.
      server: { headersTimeout: '1m' },
      upstreams: { app: { servers: [`http://127.0.0.1:${nginx.port}`] } },
      routes: [{ upstream: 'app' }],
    },
  });

  const results = await runCases(program, gateway.port, join(dir, 'report.xml'));

  const failures = results.filter(({ problem }) => problem !== '');
  t.diagnostic(`${results.length - failures.length} of ${results.length} cases passed`);
  const unexpected = failures.filter(({ name }) => !MAY_FAIL.includes(name));
  assert.deepEqual(unexpected, []);
  assert.equal(results.length, CASE_COUNT);
});
