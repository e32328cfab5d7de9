/** Starts Sluice with a registered customer for each API key of the load. */
import assert from 'node:assert/strict';
import { request } from '../../../test/support/clients/http.ts';
import type { Running, StartProxy } from '../contestant.ts';
import { CLIENTS, PLAN } from '../contestant.ts';
import { startSluice } from './sluice.ts';

const KEYS_PER_TEAM = 5;

/** Each key has a plan of its own, and the upstream learns nothing about it. */
export const startSluiceWithCustomers: StartProxy = async (setting) => {
  const sluice = await startSluice({ ...setting, customers: 'registered' });
  for (let client = 0; client < CLIENTS; client++) {
    await store(sluice, `customers/client-${client}`, { plan: PLAN });
  }
  return sluice;
};

/** Each key inherits the plan of its team, and the upstream gets the ID, the team and the plan. */
export const startSluiceWithTeams: StartProxy = async (setting) => {
  const sluice = await startSluice({ ...setting, customers: 'named' });
  for (let client = 0; client < CLIENTS; client++) {
    const team = `team-${Math.floor(client / KEYS_PER_TEAM)}`;
    if (client % KEYS_PER_TEAM === 0) await store(sluice, `teams/${team}`, { plan: PLAN });
    await store(sluice, `customers/client-${client}`, { team });
  }
  return sluice;
};

/** Stores a record through the admin API. Stops the instance if it refuses the record. */
async function store(sluice: Running, path: string, value: object): Promise<void> {
  assert(sluice.adminUrl !== undefined, 'Sluice has an admin listener');
  const reply = await request({
    port: Number(new URL(sluice.adminUrl).port),
    method: 'PUT',
    path: `/v1/${path}`,
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify(value),
  });
  if (reply.status === 200) return;

  await sluice.stop();
  throw new Error(`PUT /v1/${path}: ${reply.text()}`);
}
