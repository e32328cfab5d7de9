/** The usage in a sample, its marks of a loss, and the history of denials. Only Redis has these. */
import assert from 'node:assert/strict';
import { eventually } from '../time/eventually.ts';
import type { Client, Content, SendOptions } from './content.ts';

const key = 'header:x-api-key';
const END_OF_JUNE = '2026-07-01T00:00:00.000Z';

interface UsageList {
  readonly usage: readonly { readonly key: string; readonly units: number }[];
  readonly incompleteSince?: string | null;
  readonly incompleteUntil?: string | null;
}

/** Reads the period in which the sample was written. */
export function readUsage(sluice: Client, limit: string, query = ''): Promise<UsageList> {
  return sluice.admin('GET', `/v1/limits/${limit}/usage?period=2026-06-25${query}`);
}

/**
 * Asserts that the usage is complete, and has exactly these rows, with at least these fields. Give
 * the row with the most units first.
 */
async function assertRows(list: Promise<UsageList>, rows: readonly object[]): Promise<void> {
  const { usage, incompleteSince } = await list;
  const byUnits = usage.toSorted((a, b) => b.units - a.units);
  assert.partialDeepStrictEqual(byUnits, rows);
  assert.equal(usage.length, rows.length);
  assert.ok(!incompleteSince, 'the usage is marked as incomplete');
}

/** Waits until a row of the usage list has exactly these units. */
export function waitForUnits(sluice: Client, limit: string, units: number): Promise<boolean> {
  const isStored = async () =>
    (await readUsage(sluice, limit)).usage.some((row) => row.units === units);
  return eventually(`the usage of ${limit} is stored`, isStored);
}

const MONTHLY_USAGE: Content = {
  name: 'monthly-usage',
  limits: { monthly: { key, rate: '100/1mo' } },
  async write(sluice) {
    await sluice.admin('PUT', '/v1/customers/globex', { label: 'Globex' });
    await sluice.spend('/monthly', 'globex', 4);
    await sluice.spend('/monthly', 'stranger', 2);
  },
  async check(sluice) {
    await assertRows(readUsage(sluice, 'monthly'), [{ label: 'Globex', units: 4 }, { units: 2 }]);

    await sluice.spend('/monthly', 'globex', 1);
    await waitForUnits(sluice, 'monthly', 5);
    await assertRows(readUsage(sluice, 'monthly'), [{ label: 'Globex', units: 5 }, { units: 2 }]);
  },
  checkNextMonth: (sluice) =>
    assertRows(sluice.admin('GET', '/v1/limits/monthly/usage?period=last'), [
      { label: 'Globex', units: 4, to: END_OF_JUNE },
      { units: 2, to: END_OF_JUNE },
    ]),
};

/** A content whose usage is the same in both checks. */
function withUsage(
  content: Pick<Content, 'name' | 'limits' | 'write'>,
  check: Content['check'],
): Content {
  return { ...content, check, checkNextMonth: check };
}

const CALENDARS = withUsage(
  {
    name: 'usage-by-calendar',
    limits: {
      daily: { key, rate: '100/1d', calendar: { timeZone: 'Asia/Tokyo' } },
      weekly: { key, rate: '100/1w', calendar: { timeZone: 'America/New_York' } },
      billed: { key, rate: '100/1mo' },
    },
    async write(sluice) {
      await sluice.admin('PUT', '/v1/customers/initech', { firstDay: 10 });
      for (const path of ['/daily', '/weekly', '/billed']) await sluice.spend(path, 'initech', 2);
    },
  },
  async (sluice) => {
    await assertRows(readUsage(sluice, 'daily'), [{ units: 2, to: '2026-06-25T15:00:00.000Z' }]);
    await assertRows(readUsage(sluice, 'weekly'), [{ units: 2, to: '2026-06-29T04:00:00.000Z' }]);
    await assertRows(readUsage(sluice, 'billed'), [{ units: 2, to: '2026-07-10T00:00:00.000Z' }]);
  },
);

/** The upstream reports 100 input and 10 output tokens for each model but `silent`. */
function chat(model: string): SendOptions {
  const call = { model, max_tokens: 50, messages: [{ role: 'user', content: 'Hi' }] };
  const headers = { 'content-type': 'application/json' };
  return { method: 'POST', headers, body: JSON.stringify(call) };
}

const ESTIMATE = { estimatedUnits: 20, estimatedRequests: 1 };

const TOKENS = withUsage(
  {
    name: 'usage-in-tokens',
    limits: { tokens: { key, rate: '100000/1mo', cost: 'llm-tokens' } },
    async write(sluice) {
      await sluice.spend('/tokens/v1/chat/completions', 'client', 2, chat('large'));
      await sluice.spend('/tokens/v1/chat/completions', 'client', 1, chat('small'));
      await sluice.spend('/tokens/v1/chat/completions', 'client', 1, chat('silent'));
    },
  },
  async (sluice) => {
    await assertRows(readUsage(sluice, 'tokens'), [{ units: 330, ...ESTIMATE }]);
    await assertRows(readUsage(sluice, 'tokens', '&by=model'), [
      { model: 'large', units: 220, estimatedUnits: 0 },
      { model: 'small', units: 110, estimatedUnits: 0 },
      { model: 'silent', units: 0, ...ESTIMATE },
    ]);
  },
);

const BREAKDOWN = withUsage(
  {
    name: 'usage-breakdown',
    limits: { explained: { key, rate: '100000/1mo', cost: 'llm-tokens' } },
    async write(sluice) {
      await sluice.admin('PUT', '/v1/customers/explained', { label: 'Explained' });
      await sluice.spend('/explained/v1/chat/completions', 'explained', 2, chat('large'));
      await sluice.spend('/explained/v1/chat/completions', 'explained', 1, chat('silent'));
    },
  },
  async (sluice) => {
    const parts = { day: '2026-06-25', plan: '(default)' };
    for (const [by, name] of Object.entries(parts)) {
      const list = readUsage(sluice, 'explained', `&by=${by}`);
      await assertRows(list, [{ [by]: name, units: 220, ...ESTIMATE }]);
    }
    await assertRows(readUsage(sluice, 'explained', '&by=customer'), [
      { customerLabel: 'Explained', units: 220, ...ESTIMATE },
    ]);
  },
);

const PRICES = [{ model: 'large', input: '$10', output: '$50' }];

/** Two calls of $0.0015 each. */
export const BUDGET: Content = {
  name: 'budget',
  limits: { budget: { key, rate: '$1/1mo', cost: { 'llm-price': { prices: PRICES } } } },
  write: (sluice) => sluice.spend('/budget/v1/chat/completions', 'client', 2, chat('large')),
  check: (sluice) =>
    sluice.assertShows('/v1/limits/budget/keys/client', { counters: [{ remaining: 997_000 }] }),
};

/** Needs {@link BUDGET}. */
const MONEY = withUsage({ name: 'usage-in-money', write: async () => {} }, async (sluice) => {
  await assertRows(readUsage(sluice, 'budget'), [{ units: 3_000, amount: '0.003000' }]);
  await assertRows(readUsage(sluice, 'budget', '&by=model'), [{ model: 'large', units: 3_000 }]);
});

interface SearchResult {
  readonly matches: readonly {
    readonly denials?: readonly object[];
    readonly lastUsedAt?: string;
  }[];
}

const DENIALS: Content = {
  name: 'denials',
  limits: { denials: { key, rate: '1/1d' } },
  async write(sluice) {
    await sluice.admin('PUT', '/v1/customers/throttled', {});
    await sluice.assertLeft('/denials', 'throttled', 1);
    await sluice.assertLeft('/denials', 'throttled', 0);
    await eventually('the denials are stored', () => DENIALS.check(sluice).then(() => true));
  },
  async check(sluice) {
    const found = await sluice.admin<SearchResult>('POST', '/v1/search', { text: 'throttled' });
    assert.partialDeepStrictEqual(found.matches[0]?.denials, [{ limit: 'denials', count: 2 }]);
  },
};

const LAST_USE: Content = {
  name: 'last-use',
  limits: { 'last-use': { key, rate: '10/1m' } },
  async write(sluice) {
    await sluice.admin('PUT', '/v1/customers/last-used', {});
    await sluice.spend('/last-use', 'last-used', 1);
  },
  async check(sluice) {
    const found = await sluice.admin<SearchResult>('POST', '/v1/search', { text: 'last-used' });
    assert.match(String(found.matches[0]?.lastUsedAt), /^2026-06-25T12:/);
  },
};

const CREDIT = { client: 'credited', units: -2, id: 'ticket 7', reason: 'outage, "June"' };

/** Sends adjustments for the period of the sample, and returns whether each was new. */
async function adjust(sluice: Client, limit: string, batch: readonly object[]): Promise<boolean[]> {
  const result = await sluice.admin<{ adjustments: { isNew: boolean }[] }>(
    'POST',
    `/v1/limits/${limit}/usage/adjustments`,
    { adjustments: batch.map((adjustment) => ({ ...adjustment, period: '2026-06-25' })) },
  );
  return result.adjustments.map(({ isNew }) => isNew);
}

async function checkCredit(sluice: Client): Promise<void> {
  assert.deepEqual(await adjust(sluice, 'adjusted', [CREDIT]), [false]);
  await assertRows(readUsage(sluice, 'adjusted'), [{ units: 1, adjustedUnits: -2 }]);
}

const ADJUSTMENT: Content = {
  name: 'adjustment',
  limits: { adjusted: { key, rate: '5/1mo' } },
  async write(sluice) {
    await sluice.admin('PUT', '/v1/customers/credited', {});
    await sluice.spend('/adjusted', 'credited', 3);
    await waitForUnits(sluice, 'adjusted', 3);
    assert.deepEqual(await adjust(sluice, 'adjusted', [CREDIT]), [true]);
  },
  async check(sluice) {
    await checkCredit(sluice);
    await sluice.assertLeft('/adjusted', 'credited', 4);
  },
  checkNextMonth: checkCredit,
};

const CHARGES = [
  { client: 'charged', units: 3, id: 'batch 1', reason: 'offline job' },
  { client: 'uncharged', units: 2, id: 'batch 1', reason: 'offline job' },
];

function assertRemaining(sluice: Client, client: string, remaining: number): Promise<void> {
  return sluice.assertShows(`/v1/limits/pending/keys/${client}`, { counters: [{ remaining }] });
}

async function repeatCharges(sluice: Client): Promise<void> {
  assert.deepEqual(await adjust(sluice, 'pending', CHARGES), [false, false]);
  await assertRows(readUsage(sluice, 'pending'), [
    { units: 4, adjustedUnits: 3 },
    { units: 2, adjustedUnits: 2 },
  ]);
}

/**
 * A batch of adjustments that has failed after it changed one of its two quotas. Both adjustments
 * are still in `usage-pending`, and a repeat of the batch must change only the other quota.
 */
const PENDING_ADJUSTMENTS: Content = {
  name: 'pending-adjustments',
  limits: { pending: { key, rate: '5/1mo' } },
  async write(sluice, { redis }) {
    assert.ok(redis);
    for (const { client } of CHARGES) await sluice.admin('PUT', `/v1/customers/${client}`, {});
    await sluice.spend('/pending', 'charged', 1);
    await waitForUnits(sluice, 'pending', 1);
    const [charged] = (await readUsage(sluice, 'pending')).usage;
    assert.ok(charged);

    // A quota changes together with a key `sluice:adjusted:*`, which only one client may have now.
    const allowedKeys = ['~sluice:[^a]*', `~sluice:adjusted:*{${charged.key}}`];
    await redis.cli('ACL', 'SETUSER', 'default', 'resetkeys', ...allowedKeys);
    await assert.rejects(adjust(sluice, 'pending', CHARGES), /: 503 /);
    await eventually('one quota has changed', () =>
      assertRemaining(sluice, 'charged', 1).then(() => true),
    );
    await redis.cli('ACL', 'SETUSER', 'default', 'allkeys');
  },
  async check(sluice) {
    await assertRemaining(sluice, 'uncharged', 5);
    await repeatCharges(sluice);
    await assertRemaining(sluice, 'charged', 1);
    await sluice.assertLeft('/pending', 'uncharged', 3);
  },
  async checkNextMonth(sluice) {
    await repeatCharges(sluice);
    await sluice.assertLeft('/pending', 'uncharged', 5);
  },
};

/** The team had usage only in May, so its new day applies in June already (`wasUnused`). */
const IDLE_TEAM = withUsage(
  {
    name: 'idle-team',
    limits: { 'idle-team': { key: 'customer:team', rate: '5/1mo' } },
    async write(sluice) {
      await sluice.admin('PUT', '/v1/teams/idle', {});
      await sluice.admin('PUT', '/v1/customers/idle-key', { team: 'idle' });
      await sluice.admin('POST', '/v1/limits/idle-team/usage/adjustments', {
        adjustments: [{ client: 'idle', units: 1, id: 'May', reason: 'import', period: 'last' }],
      });
      await sluice.admin('PATCH', '/v1/teams/idle', { firstDay: 20 });
      await sluice.spend('/idle-team', 'idle-key', 3);
    },
  },
  (sluice) => sluice.assertLeft('/idle-team', 'idle-key', 2),
);

/** Records are purged 30 days after they expire, which for this date is between the two checks. */
const LAPSED = { label: 'Lapsed & Söhne', expires: '2026-05-29T00:00:00Z' };

/** In the next month, the usage list has the label only from the copy in `usage-label`. */
export const EXPIRED_LABEL = withUsage(
  {
    name: 'expired-label',
    limits: { 'expired-label': { key, rate: '100/1mo' } },
    async write(sluice, deployment) {
      const { redis } = deployment;
      assert.ok(redis);
      await sluice.admin('PUT', '/v1/customers/lapsed', { label: LAPSED.label });
      await sluice.spend('/expired-label', 'lapsed', 2);
      await sluice.admin('PUT', '/v1/customers/lapsed', LAPSED);

      // An instance copies the labels when it starts, and then only once an hour.
      await deployment.stop();
      await deployment.start();
      const isCopied = async () => (await redis.cli('KEYS', '*:usage-label:*')) !== '';
      await eventually('the label is copied', isCopied);
    },
  },
  (sluice) => assertRows(readUsage(sluice, 'expired-label'), [{ label: LAPSED.label, units: 2 }]),
);

/** A backup has no denials, and no pending adjustments. */
export const USAGE_IN_BACKUP: readonly Content[] = [
  MONTHLY_USAGE,
  CALENDARS,
  TOKENS,
  BREAKDOWN,
  MONEY,
  ADJUSTMENT,
  LAST_USE,
];
export const USAGE: readonly Content[] = [
  ...USAGE_IN_BACKUP,
  DENIALS,
  PENDING_ADJUSTMENTS,
  IDLE_TEAM,
];

/** Usage that is marked as incomplete, because Redis has lost the keys that match `pattern`. */
function lostUsage(name: string, pattern: string): Content {
  const isMarked = async (sluice: Client) =>
    Boolean((await readUsage(sluice, name)).incompleteSince);
  const check = async (sluice: Client): Promise<void> => {
    assert.ok(await isMarked(sluice), 'the usage has lost its mark');
    assert.partialDeepStrictEqual((await readUsage(sluice, name)).usage, [{ units: 2 }]);
  };

  const write: Content['write'] = async (sluice, { redis }) => {
    assert.ok(redis);
    await sluice.spend(`/${name}`, 'client', 1);
    await waitForUnits(sluice, name, 1);
    await redis.cli('DEL', ...(await redis.cli('KEYS', pattern)).split('\n'));

    // The instance sends its recent usage again, but cannot know that nothing else was lost.
    await sluice.spend(`/${name}`, 'client', 1);
    await waitForUnits(sluice, name, 2);
    await eventually('the usage is marked', () => isMarked(sluice));
  };
  return withUsage({ name, limits: { [name]: { key, rate: '100/1mo' } }, write }, check);
}

/** Marks one period of one limit. */
export const EVICTED_USAGE = lostUsage('evicted-usage', '*:usage:evicted-usage*');

const TO_ACKNOWLEDGE = lostUsage('acknowledged-usage', '*:usage:acknowledged-usage*');

/** A mark of one period that an operator has ended. */
export const ACKNOWLEDGED_USAGE = withUsage(
  {
    ...TO_ACKNOWLEDGE,
    async write(sluice, deployment) {
      await TO_ACKNOWLEDGE.write(sluice, deployment);
      await sluice.admin('POST', '/v1/limits/acknowledged-usage/usage/acknowledgments', {});
    },
  },
  (sluice) => assertRows(readUsage(sluice, 'acknowledged-usage'), [{ units: 2 }]),
);

const TO_MARK_AGAIN = lostUsage('marked-again', '*:usage:marked-again*');

/** A second mark of one period, which has a number because the first mark was acknowledged. */
export const MARKED_AGAIN: Content = {
  ...TO_MARK_AGAIN,
  async write(sluice, deployment) {
    const { redis } = deployment;
    assert.ok(redis);
    await TO_MARK_AGAIN.write(sluice, deployment);
    await sluice.admin('POST', '/v1/limits/marked-again/usage/acknowledgments', {});
    await redis.cli('DEL', await redis.cli('KEYS', '*:usage:marked-again*'));
    await eventually('the usage is marked', () => TO_MARK_AGAIN.check(sluice).then(() => true));
  },
};

/** Marks a span of time, for all limits. */
export const EMPTIED_REDIS = lostUsage('emptied-redis', '*');
