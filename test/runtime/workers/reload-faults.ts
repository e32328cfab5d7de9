/**
 * Plays an operator's faults: valid and invalid files, busy ports, and workers that are killed or
 * frozen, in a random order. The instance is checked after each fault.
 */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { seededRandom } from '../../../src/base/random.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { copyDatabase, reload } from './controls.ts';
import type { ConfigVersion, Expectation } from './operator.ts';
import { Operator } from './operator.ts';
import { checkInstance, checkReloadLog } from './reload-faults-checker.ts';
import { workersOf } from './worker-pids.ts';

type Fault = (operator: Operator) => void | Promise<void>;

/** The values of the setting `workers` with which the day is played. */
export const WORKER_COUNTS = [1, 2] as const;

/** Pauses between two actions, so that the second action meets a reload or a start in any stage. */
const PAUSES_MS = [0, 50, 150, 300, 600, 1_200];
const VISIT_INTERVAL_MS = 100;
const LOG_LINES_OF_FAILURE = 30;

const FILE_FAULTS: Readonly<Record<string, Fault>> = {
  'a valid file': (operator) => {
    operator.save(operator.nextVersion());
    maybeSendHangup(operator);
  },

  'an invalid file, which is reloaded twice': async (operator) => {
    saveInvalidFile(operator);
    await reloadAgain(operator);
  },

  'an invalid file, which is undone': async (operator) => {
    const { lastValidFile } = operator;
    saveInvalidFile(operator);
    await checkReloadLog(operator);

    operator.save(lastValidFile);
    // The file watcher does not react if it has never seen the invalid file.
    operator.sendHangup();
  },

  'two files in quick succession': async (operator) => {
    if (operator.pick([true, false])) saveInvalidFile(operator);
    else operator.save(operator.nextVersion());
    operator.sendHangup();

    await pauseBriefly(operator);
    operator.save(operator.nextVersion());
    operator.sendHangup();
  },

  'a file that needs a restart': async (operator) => {
    const { workers, redirectPort } = operator.site;
    const [setting, value] = operator.pick([
      ['workers', workers + 1],
      ['tls.redirect', `127.0.0.2:${redirectPort}`],
      ['tls.redirect', undefined],
    ] as const);
    await changeUntilRestart(operator, setting, value);
  },

  'a busy port in listen or admin.listen': async (operator) => {
    const setting = operator.pick(['listen', 'admin.listen']);
    await changeUntilRestart(operator, setting, `127.0.0.1:${operator.site.busyPort}`);
  },

  'a busy port in tls.redirect': async (operator) => {
    await changeUntilRestart(operator, 'tls.redirect', `127.0.0.1:${operator.site.busyPort}`);
  },
};

const WORKER_FAULTS: Readonly<Record<string, Fault>> = {
  'both workers are killed': (operator) => {
    for (const pid of workersOf(operator.gateway)) operator.kill(pid);
  },

  'a worker is killed just before a reload': async (operator) => {
    operator.kill(operator.pickWorker());
    await pauseBriefly(operator);
    operator.save(operator.nextVersion());
    maybeSendHangup(operator);
  },

  'a worker is killed during a reload': async (operator) => {
    operator.kill(await stallReload(operator, operator.nextVersion()));
  },

  'a worker crashes during a reload': async (operator) => {
    operator.kill(await stallReloadAndDeleteDatabase(operator, 'SIGABRT'), 'SIGABRT');
  },

  'a replacement cannot start during a reload': async (operator) => {
    operator.kill(await stallReloadAndDeleteDatabase(operator, 'a new worker cannot start'));
  },

  'a worker is frozen during a reload': async (operator) => {
    await stallReload(operator, operator.nextVersion());
  },

  'both workers are frozen': (operator) => {
    for (const pid of workersOf(operator.gateway)) operator.freeze(pid);
  },
};

/** Plays each fault `rounds` times. Rejects with the seed, the history and the end of the log. */
export async function playFaults(workers: number, seed: number, rounds: number): Promise<void> {
  const random = seededRandom(seed);
  const faults = Object.entries(workers === 1 ? FILE_FAULTS : { ...FILE_FAULTS, ...WORKER_FAULTS });
  const schedule = Array.from({ length: rounds }, () => faults)
    .flat()
    .map(([name, play]) => ({ name, play, position: random.next() }))
    .sort((a, b) => a.position - b.position);

  await using operator = await Operator.start(workers, random);
  const { gateway, history } = operator;
  try {
    for (const { name, play } of schedule) {
      history.push(`--- ${name}`);
      await play(operator);
      await checkInstance(operator);
    }

    history.push('--- shutdown');
    assert.equal(await gateway.stop(), 0);
    assert.equal(gateway.stderrWithoutGreeting(), '');
  } catch (error) {
    const report = [
      `SLUICE_SEED=${seed} with workers: ${workers}: ${error}`,
      'History:',
      ...history,
      'End of the log:',
      ...gateway.stdout().split('\n').slice(-LOG_LINES_OF_FAILURE),
      gateway.stderrWithoutGreeting(),
    ];
    throw new Error(report.join('\n'), { cause: error });
  }
}

/** Some operators rely on the file watcher, and others also run `systemctl reload`. */
function maybeSendHangup(operator: Operator): void {
  if (operator.pick([true, false])) operator.sendHangup();
}

async function pauseBriefly(operator: Operator): Promise<void> {
  await sleep(operator.pick(PAUSES_MS));
}

function saveInvalidFile(operator: Operator): void {
  const version = operator.nextVersion();
  const { name, config } = version;
  const missingPair = { cert: `missing-${name}.pem`, key: `missing-${name}.key` };

  const { content, error } = operator.pick([
    { content: JSON.stringify(config).slice(0, -1), error: /is never closed/ },
    { content: { ...config, [`typo-${name}`]: true }, error: new RegExp(`typo-${name}\\b`) },
    { content: { ...config, limits: {} }, error: new RegExp(`limit.*\\b${name}\\b`) },
    {
      content: withSetting(version, 'tls.certificates', [missingPair]).config,
      error: new RegExp(missingPair.cert),
    },
    { content: { ...config, tls: undefined }, error: /removing tls requires a restart/ },
  ]);
  operator.note(`makes a mistake that must fail with ${error}`);
  operator.save(version, { error }, content);
  maybeSendHangup(operator);
}

/** Changes a setting that needs a restart. The rest of the file must apply immediately. */
async function changeUntilRestart(operator: Operator, setting: string, value: unknown) {
  operator.note(`sets ${setting} to ${value}`);
  operator.save(withSetting(operator.nextVersion(), setting, value), { pendingRestart: setting });
  maybeSendHangup(operator);
  await reloadAgain(operator);
}

/** Returns a copy of a version with one other value. `setting` is `key` or `section.key`. */
function withSetting(version: ConfigVersion, setting: string, value: unknown): ConfigVersion {
  const [first = '', second] = setting.split('.');
  const { config } = version;
  const changed = second === undefined ? value : { ...(config[first] as object), [second]: value };
  return { ...version, config: { ...config, [first]: changed } };
}

/** Waits for the result of the last file, and reloads that file again through the admin API. */
async function reloadAgain(operator: Operator): Promise<void> {
  await checkReloadLog(operator);

  operator.note('sends POST /v1/reload');
  const { error, pendingRestart } = operator.lastFile;
  const report = await reload(operator.gateway, operator.lastValidFile.token);
  if (error !== undefined) return assert.match(String(report.errors), error);

  const pendingSettings = report.pendingRestart?.map((change) => change.split(' ')[0]);
  assert.deepEqual(pendingSettings, [pendingRestart]);
}

/**
 * Freezes a worker and saves a file. Returns the frozen worker's process ID when the other worker
 * serves that file, which shows that the reload is in progress.
 */
async function stallReload(
  operator: Operator,
  version: ConfigVersion,
  expectation?: Expectation,
): Promise<number> {
  const frozen = operator.pickWorker();
  operator.freeze(frozen);
  operator.save(version, expectation);
  maybeSendHangup(operator);

  // A visitor who is not served fails the test immediately.
  const deadline = AbortSignal.timeout(PATIENCE_MS);
  while (true) {
    const { status, body } = await operator.visit();
    assert.equal(status, 200);
    if (body === version.name) return frozen;

    assert.ok(!deadline.aborted, `the other worker does not serve ${version.name}`);
    await sleep(VISIT_INTERVAL_MS);
  }
}

/**
 * Stalls a reload that is going to fail with `reason`. The file needs a GeoIP database, which is
 * deleted in the meantime, so that a second reload of the same file cannot succeed either.
 */
async function stallReloadAndDeleteDatabase(operator: Operator, reason: string): Promise<number> {
  const version = operator.nextVersion();
  const database = copyDatabase(operator.gateway, `${version.name}.mmdb`);
  const error = new RegExp(`${reason}|${version.name}\\.mmdb`);
  const frozen = await stallReload(operator, withSetting(version, 'geoip', database), { error });

  operator.note(`deletes ${database}`);
  rmSync(database);
  return frozen;
}
