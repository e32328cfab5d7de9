/** The access log of a running instance during a flood, and what `sluice replay` says about it. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { logLines } from '../support/instances/app.ts';
import { runInProcess } from '../support/instances/command.ts';
import type { Gateway } from '../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { eventually } from '../support/time/eventually.ts';

const REQUESTS = 150;

const dir = temporaryFolder('denial-log');

/** Floods an instance, stops it at once, and waits until its log accounts for every request. */
async function flood(workers: number, denials: number | 'all'): Promise<Gateway> {
  await using gateway = await startAsChildProcess({
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      workers,
      log: { denials },
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'ip', rate: '1/1h', sharing: 'local' } },
    },
  });
  await Promise.all(Array.from({ length: REQUESTS }, () => request({ port: gateway.port })));
  await gateway.stop();

  await eventually('each request is logged or counted', () => {
    const logged = logLines(gateway).filter(({ msg }) => msg === 'request');
    return logged.length + leftOutBy(gateway) === REQUESTS;
  });
  return gateway;
}

function leftOutBy(gateway: Gateway): number {
  return logLines(gateway)
    .filter(({ msg }) => msg === 'denials left out')
    .reduce((sum, { leftOut }) => sum + Number(leftOut), 0);
}

for (const workers of [1, 2]) {
  it(`counts the denials that it leaves out, for replay, with workers: ${workers}`, async () => {
    const gateway = await flood(workers, 1);
    const leftOut = leftOutBy(gateway);
    assert.ok(leftOut > 1);

    const log = join(dir, `${workers}.log`);
    writeFileSync(log, gateway.stdout());
    const { stdout } = await runInProcess(['replay', '--limit', '1/1h', log]);
    assert.match(stdout, new RegExp(` ${leftOut} throttled requests missing .*log.denials: all`));
  });
}

it('logs every denial with log.denials: all', async () => {
  assert.equal(leftOutBy(await flood(1, 'all')), 0);
});
