/** Replaces the certificates of a running instance. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { connect } from 'node:tls';
import { systemClock } from '../../../src/base/clock.ts';
import { destroySession } from '../../support/clients/node-http2.ts';
import type { Certificates, KeyPair } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { logLines, startInProcess } from '../../support/instances/app.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { systemClockWith } from '../../support/time/system-clock-with.ts';

/** A reload pauses before it starts and between its steps. All timeouts are longer. */
const MAX_PAUSE_MS = 500;

/** The clients of a test leave the process no idle time, in which those pauses could pass. */
const withoutPauses = systemClockWith({
  after: (ms, fn) => systemClock.after(ms <= MAX_PAUSE_MS ? 0 : ms, fn),
});

describe('certificates in files', () => {
  let files: Certificates;
  let ca: Buffer;
  let used: KeyPair;
  let upstream: Awaited<ReturnType<typeof startUpstream>>;
  let app: RunningApp;
  before(async () => {
    files = await createCertificates();
    ca = readFileSync(files.ca);
    used = { cert: join(files.dir, 'tls.crt'), key: join(files.dir, 'tls.key') };
    replace(files);
    upstream = await startUpstream();
    const config = {
      tls: { certificates: [used] },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app' }],
    };
    app = await startInProcess(config, withoutPauses);
  });
  after(async () => {
    await app[Symbol.asyncDispose]();
    await upstream[Symbol.asyncDispose]();
    files.remove();
  });

  /** Replaces the files one after the other, as certbot does. */
  function replace(pair: KeyPair, target = used): void {
    for (const name of ['cert', 'key'] as const) {
      copyFileSync(pair[name], `${target[name]}.new`);
      renameSync(`${target[name]}.new`, target[name]);
    }
  }

  async function subject({ port } = app): Promise<string | string[] | undefined> {
    const socket = connect({ host: '127.0.0.1', port, ca });
    await once(socket, 'secureConnect');
    const { CN } = socket.getPeerCertificate().subject;
    socket.destroy();
    return CN;
  }

  it('are replaced under load without a failed request', async () => {
    const renewed = await files.issue('renewed', 'IP:127.0.0.1');
    const done = new AbortController();
    const kept = new Agent({ keepAlive: true });
    const http2 = connectHttp2(`https://127.0.0.1:${app.port}`, { ca });
    const send = {
      newConnection: () =>
        statusOf(request({ host: '127.0.0.1', port: app.port, ca, agent: false })),
      keptConnection: () =>
        statusOf(request({ host: '127.0.0.1', port: app.port, ca, agent: kept })),
      http2: async () => {
        const stream = http2.request({ ':path': '/' });
        const [headers] = (await once(stream, 'response')) as [{ ':status': number }];
        stream.resume();
        await once(stream, 'end');
        return headers[':status'];
      },
    };
    const served = new Set<string>();
    const clients = Object.entries(send).map(async ([name, sendOne]) => {
      const statuses: number[] = [];
      while (!done.signal.aborted) {
        statuses.push(await sendOne());
        served.add(name);
      }
      return statuses;
    });
    await eventually('each client is served', () => served.size === clients.length);
    replace(renewed);
    await eventually('the new certificate', async () => (await subject()) === 'renewed');
    done.abort();
    for (const statuses of await Promise.all(clients)) {
      assert.ok(statuses.length > 1, `${statuses.length} requests`);
      assert.deepEqual(
        statuses.filter((status) => status !== 200),
        [],
      );
    }
    kept.destroy();
    await destroySession(http2);
  });

  it('are replaced if a reload has added their files to the configuration', async () => {
    const first = await files.issue('first', 'IP:127.0.0.1');
    const added = await files.issue('added', 'IP:127.0.0.1');
    await using reloaded = await startInProcess({
      tls: { certificates: [first] },
      routes: [{ respond: { status: 200 } }],
    });
    const config = readFileSync(reloaded.configFile, 'utf8');
    writeFileSync(
      reloaded.configFile,
      config.replace(JSON.stringify(first), JSON.stringify(added)),
    );
    await fetch(`${reloaded.adminUrl}/v1/reload`, { method: 'POST' });
    assert.equal(await subject(reloaded), 'added');

    replace(await files.issue('latest', 'IP:127.0.0.1'), added);
    await eventually('the new certificate', async () => (await subject(reloaded)) === 'latest');
  });

  it('stay in use if the new ones are invalid, and the log says why', async () => {
    const before = await subject();
    writeFileSync(used.cert, 'oops');
    const reasons = await eventually('a log line', () =>
      logLines(app)
        .filter(({ msg }) => String(msg).startsWith('reload failed'))
        .map(({ errors }) => String(errors))
        .find((errors) => errors.includes('no PEM')),
    );
    assert.match(reasons, /sluice\.yaml:\d+:\d+: ".*tls\.crt" contains no PEM certificate/);
    assert.equal(await subject(), before);
  });
});

async function statusOf(sent: ReturnType<typeof request>): Promise<number> {
  const [response] = await once(sent.end(), 'response');
  response.resume();
  await once(response, 'end');
  return response.statusCode;
}
