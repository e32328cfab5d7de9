/** Runs Sluice as a worker of `node:cluster`, as the cluster mode of PM2 does. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import {
  ANY_PORTS,
  MAIN_FILE,
  runSluice,
  startAsChildProcess,
} from '../../support/instances/gateway-process.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

const folder = temporaryFolder('cluster-mode');

const manager = join(folder, 'manager.mjs');
writeFileSync(
  manager,
  `import cluster from 'node:cluster';
cluster.setupPrimary({ exec: ${JSON.stringify(MAIN_FILE)} });
const worker = cluster.fork().on('exit', (code) => process.exit(code));
process.on('SIGTERM', () => worker.process.kill());`,
);
const program = [process.execPath, manager];

const CONFIG = {
  ...ANY_PORTS,
  limits: { api: { key: 'ip', rate: '1/1m' } },
  routes: [{ respond: {}, limits: ['api'] }],
};

it('warns that each process allows the whole limit without Redis', async () => {
  await using gateway = await startAsChildProcess({ config: CONFIG, program });
  assert.match(gateway.stderr(), /^sluice: warning: redis is not set/m);
});

it('explains that it cannot start workers', async () => {
  const file = join(folder, 'workers.yaml');
  writeFileSync(file, JSON.stringify({ ...CONFIG, workers: 2 }));

  const { code, stderr } = await runSluice(['run', file], { program });
  assert.equal(code, 1);
  assert.match(stderr, /^sluice: workers: cannot be used in the cluster mode .* fork mode/);
});
