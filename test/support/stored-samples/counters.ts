/** The counters and bans in a sample. */
import assert from 'node:assert/strict';
import { eventually } from '../time/eventually.ts';
import type { Client, Content, SendOptions } from './content.ts';
import { SOON, WRITTEN_AT } from './content.ts';

const HOUR_MS = 3_600_000;
/** Writing and checking take real time, which must stay below this. */
const TOLERANCE_MS = HOUR_MS / 6;
const QUOTA = 5;
const USED = 3;
const key = 'header:x-api-key';

interface KeyState {
  readonly bannedMs?: number;
}

/** A limit of {@link QUOTA} units, of which one client has used {@link USED}. */
function counter(name: string, limit: object, subpath = ''): Content {
  const path = `/${name}${subpath}`;
  return {
    name,
    limits: { [name]: { key, ...limit } },
    write: (sluice) => sluice.spend(path, 'client', USED),
    check: (sluice) => sluice.assertLeft(path, 'client', QUOTA - USED),
    checkNextMonth: (sluice) => sluice.assertLeft(path, 'client', QUOTA),
  };
}

const DAILY = { rate: `${QUOTA}/1d` };
const BERLIN = { timeZone: 'Europe/Berlin' };

const WINDOWS = [
  counter('sliding-window', DAILY),
  counter('fixed-window', { ...DAILY, algorithm: 'fixed-window' }),
  counter('token-bucket', { ...DAILY, algorithm: 'token-bucket' }),
  counter('calendar-day', { ...DAILY, calendar: BERLIN }),
  counter('calendar-week', { rate: `${QUOTA}/1w`, calendar: BERLIN }),
  counter('calendar-month', { rate: `${QUOTA}/1mo` }),
  counter('several-rates', { rate: [`${QUOTA}/1d`, '20/1w', '50/1mo'] }),
];

/** The name of a counter contains its key, which is escaped or hashed in several ways. */
const KEYS = [
  counter('by-address', { ...DAILY, key: 'ip' }),
  counter('by-nothing', { ...DAILY, key: 'global' }),
  counter('by-alternatives', { ...DAILY, key: 'header:x-user|ip' }),
  counter('by-parts', { ...DAILY, key: ['ip', 'method', key] }),
  counter('by-odd-value', { ...DAILY, key: 'path' }, '/%7Ba%7D:b,%20%C3%BC'),
  counter('by-long-value', { ...DAILY, key: 'path' }, `/${'long'.repeat(100)}`),
];

/** A sliding window that is longer than the sample's age in the next month. */
const LONG_WINDOW: Content = {
  name: 'long-window',
  limits: { 'long-window': { key, rate: `${QUOTA}/30d` } },
  write: (sluice) => sluice.spend('/long-window', 'client', USED),
  check: (sluice) => sluice.assertLeft('/long-window', 'client', QUOTA - USED),
  checkNextMonth: (sluice) => sluice.assertLeft('/long-window', 'client', QUOTA - USED),
};

const RESET: Content = {
  name: 'reset',
  limits: { reset: { key, ...DAILY } },
  async write(sluice) {
    for (const apiKey of ['idle', 'active']) {
      await sluice.spend('/reset', apiKey, USED);
      await sluice.admin('DELETE', `/v1/limits/reset/keys/${apiKey}`);
    }
    await sluice.spend('/reset', 'active', 1);
  },
  async check(sluice) {
    await sluice.assertLeft('/reset', 'idle', QUOTA);
    await sluice.assertLeft('/reset', 'active', QUOTA - 1);
  },
};

const BAN_MS = 2 * HOUR_MS;

/** Without a ban, the limit would allow requests again at the time of the check. */
const BAN: Content = {
  name: 'ban',
  limits: { ban: { key, rate: '1/10m', ban: `${BAN_MS}ms` } },
  async write(sluice) {
    for (const apiKey of ['banned', 'pardoned']) {
      await sluice.assertLeft('/ban', apiKey, 1);
      await eventually('the ban is stored', async () => (await bannedMs(sluice, apiKey)) > 0);
    }
    await sluice.admin('DELETE', '/v1/limits/ban/keys/pardoned/ban');
  },
  async check(sluice) {
    const endsAt = SOON + (await bannedMs(sluice, 'banned'));
    assert.ok(Math.abs(endsAt - (WRITTEN_AT + BAN_MS)) < TOLERANCE_MS, 'the ban keeps its end');
    assert.equal(await sluice.send('/ban', 'banned'), 429);
    assert.equal(await sluice.send('/ban', 'pardoned'), 200);
  },
  checkNextMonth: (sluice) => sluice.spend('/ban', 'banned', 1),
};

async function bannedMs(sluice: Client, apiKey: string): Promise<number> {
  const state = await sluice.admin<KeyState>('GET', `/v1/limits/ban/keys/${apiKey}`);
  return state.bannedMs ?? 0;
}

/** The ban of a limit with `deny`, which has no other counter. */
const TRAP: Content = {
  name: 'trap',
  limits: { trap: { key, match: { path: '/trap/.env' }, deny: true, ban: `${BAN_MS}ms` } },
  async write(sluice) {
    assert.equal(await sluice.send('/trap/.env', 'scanner'), 403);
    await eventually('the ban applies', async () => (await sluice.send('/trap', 'scanner')) > 200);
  },
  async check(sluice) {
    assert.equal(await sluice.send('/trap', 'scanner'), 429);
    assert.equal(await sluice.send('/trap', 'client'), 200);
  },
};

const PREFLIGHT: SendOptions = {
  method: 'OPTIONS',
  headers: { origin: 'https://example.com', 'access-control-request-method': 'PUT' },
};

/** Preflights have a counter of their own, with ten times the rate. */
const PREFLIGHTS: Content = {
  name: 'preflights',
  limits: { preflights: { key: 'ip', rate: '1/1d' } },
  write: (sluice) => sluice.spend('/preflights', '', USED, PREFLIGHT),
  async check(sluice) {
    await sluice.assertLeft('/preflights', '', 10 - USED, PREFLIGHT);
    await sluice.assertLeft('/preflights', 'client', 1);
  },
};

export const COUNTERS: readonly Content[] = [
  ...WINDOWS,
  ...KEYS,
  LONG_WINDOW,
  RESET,
  BAN,
  TRAP,
  PREFLIGHTS,
];

/** A request that is in progress when its instance crashes. */
export const PERMIT: Content = {
  name: 'permit',
  limits: { permit: { key, algorithm: 'concurrency', max: 1, leaseTime: '1h' } },
  async write(sluice) {
    // The crash ends this request.
    sluice.send('/permit/hang', 'client').catch(() => undefined);
    const isHeld = () =>
      sluice.assertShows('/v1/limits/permit/keys/client', { counters: [{ remaining: 0 }] });
    await eventually('the permit is held', () => isHeld().then(() => true));
  },
  check: (sluice) => sluice.assertLeft('/permit', 'client', 0),
  checkNextMonth: (sluice) => sluice.spend('/permit', 'client', 1),
};
