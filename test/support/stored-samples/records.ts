/** The records in a sample: customers, overrides, blocks and exemptions, with all their fields. */
import assert from 'node:assert/strict';
import type { Client, Content } from './content.ts';

const key = 'header:x-api-key';
/** Between the two checks. */
const expires = '2026-06-30T00:00:00Z';

/** This route has `requireCustomer`. */
export const CUSTOMERS_ONLY = '/customers-only';

const ACME = { plan: 'pro', label: 'ACME, Zürich', team: 'Europe', firstDay: 20 };

/** The customer's month began on June 20, and so it continues in July. */
async function checkAcme(sluice: Client): Promise<void> {
  await sluice.assertShows('/v1/customers/acme', ACME);
  await sluice.assertLeft('/plans', 'acme', 2);
  await sluice.assertLeft('/teams', 'acme', 1);
  assert.equal(await sluice.send(CUSTOMERS_ONLY, 'acme'), 200);
}

const CUSTOMER: Content = {
  name: 'customer',
  limits: {
    plans: { key, rate: '1/1mo', plans: { pro: { rate: '5/1mo' } } },
    teams: { key: 'customer:team', rate: '2/30d' },
  },
  async write(sluice) {
    await sluice.admin('POST', '/v1/customers', { key: 'acme', label: 'an earlier label' });
    await sluice.admin('PATCH', '/v1/customers/acme', ACME);
    await sluice.spend('/plans', 'acme', 3);
    await sluice.spend('/teams', 'acme', 1);
  },
  check: checkAcme,
  checkNextMonth: checkAcme,
};

const EXPIRING_CUSTOMER: Content = {
  name: 'expiring-customer',
  write: (sluice) => sluice.admin('PUT', '/v1/customers', { customers: { trial: { expires } } }),
  async check(sluice) {
    await sluice.assertShows('/v1/customers/trial', { expires });
    assert.equal(await sluice.send(CUSTOMERS_ONLY, 'trial'), 200);
  },
  async checkNextMonth(sluice) {
    assert.equal(await sluice.send(CUSTOMERS_ONLY, 'trial'), 401);
  },
};

const REMOVED_CUSTOMER: Content = {
  name: 'removed-customer',
  async write(sluice) {
    await sluice.admin('PUT', '/v1/customers/former', {});
    await sluice.admin('DELETE', '/v1/customers/former');
  },
  async check(sluice) {
    assert.equal(await sluice.send(CUSTOMERS_ONLY, 'former'), 401);
  },
};

const OVERRIDES_BY_PATH = {
  '/v1/limits/overrides/overrides/raised': { rate: '3/1d', burst: 2, expires },
  '/v1/limits/overrides/overrides/unlimited': { unlimited: true },
  '/v1/limits/overrides/overrides/denied': { deny: true },
  '/v1/limits/parallel/overrides/raised': { max: 7 },
};

const OVERRIDES: Content = {
  name: 'overrides',
  limits: {
    overrides: { key, algorithm: 'token-bucket', rate: '1/1d' },
    parallel: { key, algorithm: 'concurrency', max: 1 },
  },
  write: (sluice) => putAll(sluice, OVERRIDES_BY_PATH),
  async check(sluice) {
    await assertAll(sluice, OVERRIDES_BY_PATH);
    await sluice.assertLeft('/overrides', 'raised', 2);
    await sluice.spend('/overrides', 'unlimited', 3);
    assert.equal(await sluice.send('/overrides', 'denied'), 403);
  },
  checkNextMonth: (sluice) => sluice.assertLeft('/overrides', 'raised', 1),
};

const YIELDING_BY_PATH = {
  '/v1/limits/yielding/overrides/partner-ada': { rate: '3/30d', unlessInFile: true },
  '/v1/limits/yielding/overrides/visitor-bob': { rate: '3/30d', unlessInFile: true },
};

const YIELDING_OVERRIDES: Content = {
  name: 'overrides with unlessInFile',
  limits: { yielding: { key, rate: '1/30d', overrides: [{ key: 'partner-*', rate: '2/30d' }] } },
  write: (sluice) => putAll(sluice, YIELDING_BY_PATH),
  async check(sluice) {
    await assertAll(sluice, YIELDING_BY_PATH);
    await sluice.assertLeft('/yielding', 'partner-ada', 2);
    await sluice.assertLeft('/yielding', 'visitor-bob', 3);
  },
};

const RATES_BY_PATH = { '/v1/limits/two-rates/overrides/raised': { rate: ['3/1d', '9/30d'] } };

export const OVERRIDE_WITH_RATES: Content = {
  name: 'override-with-several-rates',
  limits: { 'two-rates': { key, rate: '1/1d' } },
  write: (sluice) => putAll(sluice, RATES_BY_PATH),
  async check(sluice) {
    await assertAll(sluice, RATES_BY_PATH);
    await sluice.assertLeft('/two-rates', 'raised', 3);
  },
};

const BLOCKS_BY_PATH = {
  [`/v1/blocked/${key}=leaked`]: { reason: 'leaked key' },
  [`/v1/blocked/${key}=unpaid`]: { expires },
  '/v1/blocked/ip=203.0.113.7': { reason: 'address' },
  '/v1/blocked/ip=2001:db8:1::%2F48': { reason: 'network' },
};

const BLOCKS: Content = {
  name: 'blocks',
  async write(sluice) {
    await putAll(sluice, { ...BLOCKS_BY_PATH, [`/v1/blocked/${key}=unblocked`]: {} });
    await sluice.admin('DELETE', `/v1/blocked/${key}=unblocked`);
  },
  async check(sluice) {
    await assertAll(sluice, BLOCKS_BY_PATH);
    assert.equal(await sluice.send('/', 'leaked'), 403);
    assert.equal(await sluice.send('/', 'unpaid'), 403);
    assert.equal(await sluice.send('/', 'unblocked'), 200);
  },
  async checkNextMonth(sluice) {
    assert.equal(await sluice.send('/', 'leaked'), 403);
    assert.equal(await sluice.send('/', 'unpaid'), 200);
  },
};

const EXEMPTIONS_BY_PATH = { [`/v1/exempt/${key}=monitor`]: { reason: 'monitoring', expires } };

const EXEMPTION: Content = {
  name: 'exemption',
  limits: { exemption: { key, rate: '1/1d' } },
  write: (sluice) => putAll(sluice, EXEMPTIONS_BY_PATH),
  async check(sluice) {
    await assertAll(sluice, EXEMPTIONS_BY_PATH);
    await sluice.spend('/exemption', 'monitor', 2);
  },
  checkNextMonth: (sluice) => sluice.assertLeft('/exemption', 'monitor', 1),
};

async function putAll(sluice: Client, records: Readonly<Record<string, object>>): Promise<void> {
  for (const [path, record] of Object.entries(records)) await sluice.admin('PUT', path, record);
}

async function assertAll(sluice: Client, records: Readonly<Record<string, object>>): Promise<void> {
  for (const [path, record] of Object.entries(records)) await sluice.assertShows(path, record);
}

/** A backup lacks one counter of `CUSTOMER`, whose rate has no calendar. */
export const RECORDS_IN_BACKUP: readonly Content[] = [
  EXPIRING_CUSTOMER,
  REMOVED_CUSTOMER,
  OVERRIDES,
  YIELDING_OVERRIDES,
  BLOCKS,
  EXEMPTION,
];

export const RECORDS: readonly Content[] = [CUSTOMER, ...RECORDS_IN_BACKUP];
