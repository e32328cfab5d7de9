/**
 * Checks an instance from outside, after each fault of `reload-faults.ts`.
 *
 * The number of reloads is not predictable: the file watcher reloads by itself, possibly after the
 * next fault has begun, and requests that wait for the same reload share it. This file therefore
 * does not count reloads. It demands that each line about a reload is true of one of the saved
 * files, in the order in which they were saved.
 */
import assert from 'node:assert/strict';
import { request } from '../../support/clients/http.ts';
import { logLines } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { askEachWorker, exitsOf, readiness } from './controls.ts';
import type { Operator, SavedFile } from './operator.ts';

type LogLine = Readonly<Record<string, unknown>>;

/** What the log says about the reloads so far. */
interface ReloadLog {
  /** The first line that is true of no file. */
  readonly falseLine?: LogLine;
  /** Whether the log has a result for the file that is on the disk. */
  readonly isComplete: boolean;
}

/** The message in the log for each value of the label `result` in the metrics. */
const MESSAGES = {
  success: 'reloaded',
  failure: 'reload failed, keeping the previous configuration',
  unchanged: 'reload: nothing has changed',
};
/** The settings that the faults change, and that need a restart. */
const NEEDS_RESTART = /^(listen|admin\.listen|workers|tls\.redirect) /;
/** The supervisor replaces a frozen worker after this time. */
const HANG_MS = 30_000;

/** Waits until the instance has dealt with the last fault, and then checks all promises. */
export async function checkInstance(operator: Operator): Promise<void> {
  await checkExits(operator);
  await checkReloadLog(operator);
  await checkVisitors(operator);
  await checkAdminPort(operator);
  await checkMetrics(operator);

  const errors = logLines(operator.gateway).filter(({ level }) => level === 'error');
  const otherErrors = errors.filter(({ msg }) => !/^(reload failed|worker exited)/.test(`${msg}`));
  assert.deepEqual(otherErrors, []);
}

/** The log names each worker that the operator has ended, and no other worker has ended. */
async function checkExits({ gateway, endedWorkers }: Operator): Promise<void> {
  await eventually(
    'the log names each worker that was killed or frozen',
    () => endedWorkers.keys().every((ended) => exitsOf(gateway).some(({ pid }) => pid === ended)),
    { within: HANG_MS + PATIENCE_MS, every: 100 },
  );

  // A replacement cannot start if the operator has deleted its GeoIP database.
  const exits = exitsOf(gateway).filter(({ reason }) => !String(reason).includes('.mmdb'));
  assert.deepEqual(new Map(exits.map(({ pid, reason }) => [pid, reason])), endedWorkers);
}

/** Waits for the result of the last file. Fails as soon as a line about a reload is false. */
export async function checkReloadLog(operator: Operator): Promise<void> {
  const { falseLine } = await eventually(
    `the log has a result for ${operator.lastFile.name}`,
    () => {
      const log = readReloadLog(operator);
      return (log.isComplete || log.falseLine !== undefined) && log;
    },
  );
  assert.ok(!falseLine, `this line is true of no saved file: ${JSON.stringify(falseLine)}`);
}

function readReloadLog({ gateway, files }: Operator): ReloadLog {
  /** The files that a reload can still read, the oldest first. */
  let candidates = files;
  let inEffect = files[0]?.name;
  let isComplete = files.length === 1;

  for (const [number, line] of logLines(gateway).entries()) {
    if (!Object.values(MESSAGES).includes(String(line['msg']))) continue;

    const matches = candidates.filter(
      (file) => file.earlierLogLines <= number && isTrueOf(file, line, inEffect),
    );
    const [oldest] = matches;
    if (oldest === undefined) return { falseLine: line, isComplete: false };

    candidates = candidates.slice(candidates.indexOf(oldest));
    if (line['msg'] === MESSAGES.success) inEffect = oldest.name;
    isComplete = matches.at(-1) === files.at(-1);
  }
  return { isComplete };
}

/** Whether a reload of `file` must log this line, while the version `inEffect` is in effect. */
function isTrueOf(file: SavedFile, line: LogLine, inEffect: string | undefined): boolean {
  const { msg, errors, changes } = line;
  if (file.error !== undefined) return msg === MESSAGES.failure && file.error.test(String(errors));
  if (file.name === inEffect) return msg === MESSAGES.unchanged;
  if (msg !== MESSAGES.success || !Array.isArray(changes)) return false;

  const isLabeledCorrectly = (change: string): boolean =>
    change.endsWith('(takes effect after a restart)') === NEEDS_RESTART.test(change);
  return (
    changes.includes(`limit ${file.name} added`) &&
    changes.includes(`limit ${inEffect} removed`) &&
    changes.every(isLabeledCorrectly)
  );
}

/** Each process serves the last valid file, on the ports with which the instance has started. */
async function checkVisitors(operator: Operator): Promise<void> {
  const { gateway, site, lastValidFile } = operator;
  const ask = async (): Promise<object> => ({
    ...(await operator.visit()),
    redirect: (await request({ port: site.redirectPort })).status,
  });

  const answers = site.workers === 1 ? [await ask()] : await askEachWorker(gateway, ask);
  const expected = { ...lastValidFile.answer, redirect: 308 };
  assert.deepEqual(answers, new Array(site.workers).fill(expected));
}

/** The instance is ready, and accepts only the token of the last valid file. */
async function checkAdminPort({ gateway, files, lastValidFile }: Operator): Promise<void> {
  assert.equal(await readiness(gateway), 200);

  const previousValidFile = files.findLast(
    ({ name, error }) => error === undefined && name !== lastValidFile.name,
  );
  for (const file of [lastValidFile, previousValidFile, files.at(-1)]) {
    if (file === undefined) continue;

    const headers = { Authorization: `Bearer ${file.token}` };
    const { status } = await request({ port: gateway.adminPort, path: '/v1/limits', headers });
    assert.equal(status, file.name === lastValidFile.name ? 200 : 401, `token of ${file.name}`);
  }
}

/** The metrics describe the last reload, and count the same results as the log. */
async function checkMetrics({ gateway, files, lastFile, lastValidFile }: Operator): Promise<void> {
  const read = (name: string) => metric(gateway.adminUrl, new RegExp(`^sluice_config_${name}`));
  assert.equal(await read('last_reload_successful '), lastFile.error === undefined ? 1 : 0);

  // Saving the same version again is not a success that moves the timestamp.
  const firstSave = files.find(({ name }) => name === lastValidFile.name) ?? lastValidFile;
  const lastSuccess = logLines(gateway).findLast(({ msg }) => msg === MESSAGES.success);
  const reloadedAt = Math.round(1_000 * (await read('last_reload_success_timestamp_seconds ')));
  assert.ok(reloadedAt >= firstSave.savedAt, 'the last success is older than its file');
  if (lastSuccess !== undefined) {
    const loggedAt = new Date(String(lastSuccess['time'])).getTime();
    assert.ok(reloadedAt <= loggedAt, 'the last success is newer than its line in the log');
  }

  for (const [result, message] of Object.entries(MESSAGES)) {
    // A reload of the file watcher can end between the scrape and the look at the log.
    await eventually(`the metrics and the log count the result ${result} equally`, async () => {
      const counted = await read(`reloads_total\\{result="${result}"`);
      assert.equal(counted, logLines(gateway).filter(({ msg }) => msg === message).length);
      return true;
    });
  }
}
