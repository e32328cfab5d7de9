/** What the admin API tells an operator about a reload of the configuration. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { startInProcess } from '../support/instances/app.ts';
import { systemClockWith } from '../support/time/system-clock-with.ts';

it('POST /v1/reload says since when the file is in force, and what needs a restart', async () => {
  let now = '2026-11-23T10:00:00.000Z';
  const clock = systemClockWith({ now: () => Date.parse(now) });
  await using app = await startInProcess({ routes: [{ respond: {} }] }, clock);
  const original = JSON.parse(readFileSync(app.configFile, 'utf8'));
  const reloadAt = async (time: string, settings: object): Promise<unknown> => {
    now = time;
    writeFileSync(app.configFile, JSON.stringify({ ...original, ...settings }));
    return (await request({ port: app.adminPort, method: 'POST', path: '/v1/reload' })).json();
  };
  const unchanged = (inForceSince: string, pendingRestart: readonly string[]): object => ({
    result: 'unchanged',
    changes: [],
    inForceSince,
    pendingRestart,
  });

  const startedAt = now;
  assert.deepEqual(await reloadAt('2026-11-23T11:00:00.000Z', {}), unchanged(startedAt, []));

  const edit = { headers: 'legacy', workers: 2 };
  const editedAt = '2026-11-23T12:00:00.000Z';
  await reloadAt(editedAt, edit);
  await reloadAt('2026-11-23T13:00:00.000Z', { headers: 'invalid' });
  const afterFailure = await reloadAt('2026-11-23T14:00:00.000Z', edit);
  assert.deepEqual(afterFailure, unchanged(editedAt, ['workers 1 → 2']));

  const revertedAt = '2026-11-23T15:00:00.000Z';
  await reloadAt(revertedAt, {});
  assert.deepEqual(await reloadAt('2026-11-23T16:00:00.000Z', {}), unchanged(revertedAt, []));
});
