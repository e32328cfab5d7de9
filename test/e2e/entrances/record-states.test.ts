/**
 * Sends a change through each entrance, to a record in each state. The tables show where entrances
 * differ, so that a rule cannot change at one of them unnoticed. The tests use only the admin API,
 * the commands and real requests.
 *
 * A cell such as `200/401 both` has three parts:
 *
 * 1. The status of the change, or the exit code of the command.
 * 2. The status of a request with the key afterwards. For a team, the key belongs to a member.
 * 3. The fields that the record has afterwards: the `old` fields that it had before, the `new`
 *    fields of the change, or `both`. With `none`, the admin API shows no record.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { systemClock } from '../../../src/base/clock.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop } from '../../support/instances/shop.ts';

const CUSTOMERS = `
                 new           existing      expired       removed       rotated       blocked
POST             200/200 new   409/200 old   200/200 new   200/200 new   409/403 old   409/403 old
PUT              200/200 new   200/200 new   200/200 new   200/200 new   200/403 new   200/403 new
PATCH            404/401 none  200/200 both  404/401 none  404/401 none  200/403 both  200/403 both
PATCH expires    404/401 none  200/200 both  200/200 both  404/401 none  200/403 both  200/403 both
DELETE           404/401 none  200/401 none  404/401 none  404/401 none  200/403 none  200/403 none
PUT of a list    200/200 new   200/200 new   200/200 new   200/200 new   200/403 new   200/403 new
import key       200/200 new   200/200 both  400/401 none  400/401 none  400/403 old   200/403 both
import sha256    200/200 new   200/200 both  400/401 none  400/401 none  400/403 old   200/403 both
import id        200/200 new   200/200 both  400/401 none  400/401 none  400/403 old   200/403 both
rotate           404/401 none  200/403 old   404/401 none  404/401 none  409/403 old   409/403 old
rotate to it     200/200 new   409/200 old   409/401 none  409/401 none  409/403 old   409/403 old
unrotate         404/401 none  404/200 old   404/401 none  404/401 none  200/200 old   404/403 old
block            200/403 none  200/403 old   200/403 none  200/403 none  200/403 old   200/403 old
unblock          404/401 none  404/200 old   404/401 none  404/401 none  404/403 old   200/200 old
override: deny   200/401 none  200/403 old   200/401 none  200/401 none  200/403 old   200/403 old
customer add     0/200 new     1/200 old     0/200 new     0/200 new     1/403 old     1/403 old
customer set     1/401 none    0/200 both    1/401 none    1/401 none    0/403 both    0/403 both
set --expires    1/401 none    0/200 both    0/200 both    1/401 none    0/403 both    0/403 both
customer remove  1/401 none    0/401 none    1/401 none    1/401 none    0/403 none    0/403 none
customer import  0/200 new     0/200 both    1/401 none    1/401 none    1/403 old     0/403 both
sluice block     0/403 none    0/403 old     0/403 none    0/403 none    0/403 old     0/403 old
`;

const TEAMS = `
                 new           existing      removed       blocked
PUT              200/200 new   200/200 new   200/200 new   200/403 new
PATCH            200/200 new   200/200 both  200/200 new   200/403 both
DELETE           404/200 none  200/200 none  404/200 none  200/403 none
import           200/200 new   200/200 both  200/200 new   200/403 both
`;

/** The fields of a record before the change. No change names them. */
const OLD = { plan: 'pro' };
/** The fields of a change. A renewal only has those of {@link RENEWAL}. */
const NEW = { label: 'ACME Corp' };
const RENEWAL = { expires: '2100-01-01T00:00:00.000Z' };

/** Puts the record with this key or name into a state. */
type State = (name: string) => Promise<unknown>;
/** Changes the record with this key or name. Resolves with the status or the exit code. */
type Entrance = (name: string) => Promise<number | null>;

const CUSTOMER_STATES: Record<string, State> = {
  new: async () => {},
  existing: (key) => prepare('PUT', customer(key), OLD),
  async expired(key) {
    const expires = new Date(systemClock.now() - 1_000).toISOString();
    await prepare('PUT', customer(key), OLD);
    await prepare('PUT', customer(key), { ...OLD, expires });
  },
  async removed(key) {
    await prepare('PUT', customer(key), OLD);
    await prepare('DELETE', customer(key));
  },
  async rotated(key) {
    await prepare('PUT', customer(key), OLD);
    await prepare('POST', `${customer(key)}/rotate`, { key: `${key}-second`, grace: '0s' });
    // A grace period that has run out leaves no block, so remove any block that `0s` has added.
    await send('DELETE', block(key));
  },
  async blocked(key) {
    await prepare('PUT', customer(key), OLD);
    await prepare('PUT', block(key), {});
  },
};

const CUSTOMER_ENTRANCES: Record<string, Entrance> = {
  POST: (key) => send('POST', '/v1/customers', { key, ...NEW }),
  PUT: (key) => send('PUT', customer(key), NEW),
  PATCH: (key) => send('PATCH', customer(key), NEW),
  'PATCH expires': (key) => send('PATCH', customer(key), RENEWAL),
  DELETE: (key) => send('DELETE', customer(key)),
  'PUT of a list': (key) => send('PUT', '/v1/customers', { customers: { [key]: NEW } }),
  'import key': (key) => importCustomer({ key }),
  'import sha256': (key) => importCustomer({ sha256: sha256(key).toString('hex') }),
  'import id': (key) => importCustomer({ id: idOf(key) }),
  rotate: (key) => send('POST', `${customer(key)}/rotate`, { key: `${key}-next`, grace: '0s' }),
  async 'rotate to it'(key) {
    const previous = customer(`${key}-previous`);
    await prepare('PUT', previous, NEW);
    return send('POST', `${previous}/rotate`, { key, grace: '1h' });
  },
  unrotate: (key) => send('DELETE', `${customer(key)}/rotation`),
  block: (key) => send('PUT', block(key), {}),
  unblock: (key) => send('DELETE', block(key)),
  'override: deny': (key) =>
    send('PUT', `/v1/limits/api/overrides/header:x-api-key=${key}`, { deny: true }),
  'customer add': (key) => sluice(['customer', 'add', '--label', NEW.label], key),
  'customer set': (key) => sluice(['customer', 'set', idOf(key), '--label', NEW.label]),
  'set --expires': (key) => sluice(['customer', 'set', idOf(key), '--expires', RENEWAL.expires]),
  'customer remove': (key) => sluice(['customer', 'remove', idOf(key)]),
  'customer import': (key) => sluice(['customer', 'import', '-'], `key,label\n${key},${NEW.label}`),
  'sluice block': (key) => sluice(['block', idOf(key)]),
};

const TEAM_STATES: Record<string, State> = {
  new: async () => {},
  existing: (name) => prepare('PUT', team(name), OLD),
  async removed(name) {
    await prepare('PUT', team(name), OLD);
    await prepare('DELETE', team(name));
  },
  async blocked(name) {
    await prepare('PUT', team(name), OLD);
    await prepare('PUT', `/v1/blocked/customer:team=${name}`, {});
  },
};

const TEAM_ENTRANCES: Record<string, Entrance> = {
  PUT: (name) => send('PUT', team(name), NEW),
  PATCH: (name) => send('PATCH', team(name), NEW),
  DELETE: (name) => send('DELETE', team(name)),
  import: (name) => send('POST', '/v1/customers/import', { teams: [{ name, ...NEW }] }),
};

let shop: Awaited<ReturnType<typeof startShop>>;
let cellCount = 0;

before(async () => {
  shop = await startShop();
});
after(() => shop[Symbol.asyncDispose]());

describe('a change of a customer', () => {
  testTable(CUSTOMERS, CUSTOMER_STATES, CUSTOMER_ENTRANCES, async (state, enter) => {
    const key = `sk-test-${++cellCount}`;
    await state(key);
    const result = await enter(key);
    return `${result}/${await shop.statusOf(key)} ${await fieldsAt(customer(key))}`;
  });
});

describe('a change of a team', () => {
  testTable(TEAMS, TEAM_STATES, TEAM_ENTRANCES, async (state, enter) => {
    const name = `team-${++cellCount}`;
    const member = `sk-test-${cellCount}`;
    // The member has its own plan, because a team cannot be removed while keys inherit its plan.
    await prepare('PUT', customer(member), { team: name, plan: 'pro' });
    await state(name);
    const result = await enter(name);
    return `${result}/${await shop.statusOf(member)} ${await fieldsAt(team(name))}`;
  });
});

/** Adds a test for each row of a table. At least two spaces separate its columns. */
function testTable(
  table: string,
  states: Record<string, State>,
  entrances: Record<string, Entrance>,
  runCell: (state: State, enter: Entrance) => Promise<string>,
): void {
  const lines = table.trim().split('\n');
  const [columns = [], ...rows] = lines.map((line) => line.split(/ {2,}/));
  const cellsByEntrance = new Map(rows.map(([entrance, ...cells]) => [entrance, cells]));
  assert.deepEqual([...cellsByEntrance.keys()], Object.keys(entrances));

  for (const [entrance, enter] of Object.entries(entrances)) {
    it(entrance, async () => {
      const actual: Record<string, string> = {};
      for (const [name, state] of Object.entries(states)) {
        actual[name] = await runCell(state, enter);
      }
      const expected = cellsByEntrance.get(entrance)?.map((cell, i) => [columns[i], cell]);
      assert.deepEqual(actual, Object.fromEntries(expected ?? []));
    });
  }
}

/** Resolves with the word for the fields of a record, or with its JSON if no word fits. */
async function fieldsAt(path: string): Promise<string> {
  const reply = await shop.admin('GET', path);
  if (reply.status === 404) return 'none';

  const equals = (fields: object): boolean => isDeepStrictEqual(reply.json(), fields);
  const changes = [NEW, RENEWAL];
  if (equals(OLD)) return 'old';
  if (changes.some(equals)) return 'new';
  if (changes.some((change) => equals({ ...OLD, ...change }))) return 'both';
  return reply.text();
}

async function send(method: string, path: string, body?: object): Promise<number> {
  return (await shop.admin(method, path, body)).status;
}

/** Makes a change that precedes the change under test, and so must succeed. */
async function prepare(method: string, path: string, body?: object): Promise<void> {
  const reply = await shop.admin(method, path, body);
  assert.equal(reply.status, 200, reply.text());
}

function importCustomer(names: object): Promise<number> {
  return send('POST', '/v1/customers/import', { customers: [{ ...names, ...NEW }] });
}

async function sluice(args: readonly string[], input = ''): Promise<number | null> {
  return (await runInProcess([...args, '--admin', shop.app.adminUrl], { input })).code;
}

function customer(key: string): string {
  return `/v1/customers/${key}`;
}

function block(key: string): string {
  return `/v1/blocked/header:x-api-key=${key}`;
}

function team(name: string): string {
  return `/v1/teams/${name}`;
}

function sha256(key: string): Buffer {
  return createHash('sha256').update(key).digest();
}

/** Returns the ID that lists show for a key. It has the first 16 bytes of the key's SHA-256. */
function idOf(key: string): string {
  return `credential=sha256=${sha256(key).subarray(0, 16).toString('base64url')}`;
}
