/** The teams and the rotations of keys in a sample. */
import assert from 'node:assert/strict';
import type { Client, Content } from './content.ts';

const TEAM = { label: 'Hooli, Inc.', plan: 'pro', firstDay: 1 };
const BY_TEAM = { key: 'customer:team', rate: '1/1mo', plans: { pro: { rate: '5/1mo' } } };

/** The team's month began on June 20. It continues in July, although its day has changed. */
async function checkTeam(sluice: Client): Promise<void> {
  await sluice.assertShows('/v1/teams/hooli', TEAM);
  await sluice.assertLeft('/by-team', 'hooli-key', 2);
  assert.equal(await sluice.send('/', 'debtor-key'), 403);
  await assert.rejects(sluice.admin('GET', '/v1/teams/closed'), /: 404 /);
}

const TEAMS: Content = {
  name: 'teams',
  limits: { 'by-team': BY_TEAM },
  async write(sluice) {
    await sluice.admin('PUT', '/v1/teams/hooli', { ...TEAM, firstDay: 20 });
    await sluice.admin('PUT', '/v1/customers/hooli-key', { team: 'hooli' });
    await sluice.spend('/by-team', 'hooli-key', 3);
    await sluice.admin('PATCH', '/v1/teams/hooli', { firstDay: TEAM.firstDay });

    await sluice.admin('PUT', '/v1/customers/debtor-key', { team: 'debtor' });
    await sluice.admin('PUT', '/v1/blocked/customer:team=debtor', { reason: 'unpaid' });

    // The record of a removed team with usage keeps its billing day.
    await sluice.admin('PUT', '/v1/teams/closed', { firstDay: 5 });
    await sluice.admin('PUT', '/v1/customers/closed-key', { team: 'closed' });
    await sluice.spend('/by-team', 'closed-key', 1);
    await sluice.admin('DELETE', '/v1/customers/closed-key');
    await sluice.admin('DELETE', '/v1/teams/closed');
  },
  check: checkTeam,
  checkNextMonth: checkTeam,
};

async function checkRotations(sluice: Client, statusOfRetiredKey: number): Promise<void> {
  assert.equal(await sluice.send('/', 'exposed'), 403);
  assert.equal(await sluice.send('/', 'retired'), statusOfRetiredKey);
  await sluice.assertShows('/v1/customers/after-exposed', { label: 'Exposed' });
  await sluice.assertShows('/v1/customers/after-retired', { label: 'Retired' });
}

const ROTATIONS: Content = {
  name: 'rotations',
  async write(sluice) {
    await sluice.admin('PUT', '/v1/customers/exposed', { label: 'Exposed' });
    await sluice.admin('PUT', '/v1/customers/retired', { label: 'Retired' });
    const rotate = (key: string, grace: string) =>
      sluice.admin('POST', `/v1/customers/${key}/rotate`, { key: `after-${key}`, grace });
    await rotate('exposed', '0s');
    await rotate('retired', '2d');
  },
  check: (sluice) => checkRotations(sluice, 200),
  checkNextMonth: (sluice) => checkRotations(sluice, 403),
};

export const ACCOUNTS: readonly Content[] = [TEAMS, ROTATIONS];
