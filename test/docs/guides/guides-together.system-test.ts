/**
 * Builds one file from the main path, "Sell an API" and "Protect a login", as a reader would. Then
 * runs the examples of `--help` that manage clients, and judges each of them by real requests.
 */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { parse, stringify } from 'yaml';
import { commandLine } from '../../../src/cli/command-line.ts';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import {
  configOf,
  GUIDES,
  inMidMonth,
  MANAGE_CUSTOMERS,
  readFinalFile,
} from '../../support/docs/guide.ts';
import { RECOMMENDED } from '../../support/docs/main-path.ts';
import { readPage, readRecipe } from '../../support/docs/markdown.ts';
import { typeCommand } from '../../support/docs/shell.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { startShop } from '../../support/instances/shop.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import type { RedisCluster } from '../../support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const COMMANDS = ['customer', 'quota', 'block', 'unblock'];

/** The IP address in the examples, and an IP address that no example names. */
const CLIENT = '203.0.113.7';
const BYSTANDER = '203.0.113.8';
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

/** The quotas of the guides' plans, by limit. */
const FREE = { 'per-key': 60, 'per-address': 300, monthly: 1_000 };
const PRO = { 'per-key': 5_000, 'per-address': 1_000, monthly: 1_000_000 };
const OVERRIDE_PATH = '/v1/limits/per-key/overrides/abc';

/** The settings that a reader merges. */
interface File {
  readonly upstreams?: object;
  readonly routes: readonly object[];
  readonly limits: object;
}

/** Adds the form to the file of an API, as "Protect a login" describes. */
function withLogin(api: File): File {
  const login: File = parse(readFinalFile(GUIDES.login));
  const [form = assert.fail(), pages] = login.routes;
  const [, match = ''] = /`(match: .+?)`/.exec(readPage(GUIDES.login).text) ?? assert.fail();

  return {
    ...api,
    upstreams: { ...login.upstreams, ...api.upstreams },
    routes: [form, { ...pages, ...parse(match) }, ...api.routes],
    limits: { ...login.limits, ...api.limits },
  };
}

/** The chart adds the password from its Secret. */
const MAIN_PATH_FILE = {
  ...RECOMMENDED.config,
  redis: { ...RECOMMENDED.config.redis, password: 's3cret' },
};
const { redis: _, ...selling } = parse(inMidMonth(readFinalFile(GUIDES.selling)));
const TOGETHER = withLogin({ ...MAIN_PATH_FILE, ...selling });

let cluster: RedisCluster;
before(async () => {
  cluster = await startRedisCluster({ replicas: 0 });
});
after(() => cluster.stop());

/** Starts the file with empty counters and records, behind a load balancer on this machine. */
async function startSite() {
  await using stack = new AsyncDisposableStack();
  const application = stack.use(
    await startUpstream(async (message, response) => {
      response.writeHead((await text(message)).includes('password=wrong') ? 401 : 200).end();
    }),
  );
  const config = configOf(stringify(TOGETHER), {
    'http://127.0.0.1:3000': application.url,
    '10.244.0.0/16': '127.0.0.1',
  });
  const redis = {
    cluster: cluster.nodes.map(({ url }) => url),
    keyPrefix: randomUUID(),
    timeout: PATIENCE,
  };
  const { app, admin } = stack.use(await startShop({ ...config, redis }));
  const folder = temporaryFolder('examples');
  writeFileSync(join(folder, 'key.txt'), 'abc\n');
  writeFileSync(join(folder, 'new-key.txt'), 'def\n');
  writeFileSync(join(folder, 'customers.csv'), 'key,label,team\nabc,ACME Corp,acme\n');

  const get = (path: string, address: string, headers = {}): Promise<Reply> =>
    request({ port: app.port, path, headers: { 'X-Forwarded-For': address, ...headers } });
  const owned = stack.move();
  return {
    /** Calls the API with a key. */
    call: (key: string, path = '/orders') => get(path, CLIENT, { 'X-Api-Key': key }),
    /** Opens the login form, which needs no API key. */
    visit: (address: string, headers = {}) => get('/login', address, headers),
    logIn: (password: string) =>
      request({
        port: app.port,
        method: 'POST',
        path: '/login',
        headers: { 'X-Forwarded-For': CLIENT, 'Content-Type': 'application/x-www-form-urlencoded' },
        body: `username=ada&password=${password}`,
      }),
    async put(path: string, record: object): Promise<void> {
      const reply = await admin('PUT', path, record);
      assert.equal(reply.status, 200, reply.text());
    },
    /** Returns the milliseconds until a record ends. */
    async lifetimeOf(path: string): Promise<number> {
      const { expires } = (await admin('GET', path)).json() as { expires?: string };
      return expires === undefined ? Number.POSITIVE_INFINITY : Date.parse(expires) - Date.now();
    },
    /** Returns the text of a file that a command has written. */
    read: (file: string) => readFileSync(join(folder, file), 'utf8'),
    /** Runs a command that must succeed without a warning, and returns its output. */
    async type(command: string): Promise<string> {
      const { code, stdout, stderr } = await typeCommand(command, app.adminPort, folder);
      assert.deepEqual({ code, stderr }, { code: 0, stderr: '' }, command);
      return stdout;
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

type Site = Awaited<ReturnType<typeof startSite>>;

/** Prepares a site, calls `run` to run the example, and asserts its effect. */
type Expectation = (site: Site, run: () => Promise<string>) => Promise<void>;

/** Registers ACME Corp with the key `abc`, and another customer with the key `other`. */
async function addCustomers(site: Site, fields: object = {}): Promise<void> {
  await site.put('/v1/customers/abc', { label: 'ACME Corp', team: 'acme', ...fields });
  await site.put('/v1/customers/other', { label: 'Globex', team: 'globex' });
}

async function assertStatus(reply: Promise<Reply>, status: number): Promise<void> {
  assert.equal((await reply).status, status);
}

/** Asserts that a request with a key is served, and that its response announces these quotas. */
async function assertQuotas(site: Site, key: string, quotas: Readonly<Record<string, number>>) {
  const reply = await site.call(key);
  assert.equal(reply.status, 200);
  for (const [limit, quota] of Object.entries(quotas)) {
    assert.match(reply.header('ratelimit-policy') ?? '', new RegExp(`"${limit}";q=${quota};`));
  }
}

async function useUpFreePlan(site: Site): Promise<void> {
  for (let i = 0; i < FREE['per-key']; i++) await assertStatus(site.call('abc'), 200);
  await assertStatus(site.call('abc'), 429);
}

async function lockOutUser(site: Site): Promise<void> {
  for (let i = 0; i < 5; i++) await assertStatus(site.logIn('wrong'), 401);
  await assertStatus(site.logIn('right'), 429);
}

function assertAbout(actualMs: number, expectedMs: number): void {
  assert.ok(actualMs <= expectedMs && actualMs > 0.9 * expectedMs, `${actualMs} ms`);
}

const blocksCustomer: Expectation = async (site, run) => {
  await addCustomers(site);
  await run();
  await assertStatus(site.call('abc'), 403);
  await assertStatus(site.call('other'), 200);
};

const EXPECTATIONS: Readonly<Record<string, Expectation>> = {
  async "customer add --label 'ACME Corp' --team acme --plan pro < key.txt"(site, run) {
    await assertStatus(site.call('abc'), 401);
    await run();
    await assertQuotas(site, 'abc', PRO);
  },
  async "customer set 'ACME Corp' --plan pro"(site, run) {
    await addCustomers(site);
    await useUpFreePlan(site);
    await run();
    await assertQuotas(site, 'abc', PRO);
    await assertQuotas(site, 'other', FREE);
  },
  async "customer set 'ACME Corp' --clear expires"(site, run) {
    await addCustomers(site, { plan: 'pro', expires: new Date(Date.now() + DAY_MS) });
    await run();
    await assertQuotas(site, 'abc', PRO);
    assert.equal(await site.lifetimeOf('/v1/customers/abc'), Number.POSITIVE_INFINITY);
  },
  async "customer remove 'ACME Corp'"(site, run) {
    await addCustomers(site);
    await run();
    await assertStatus(site.call('abc'), 401);
    await assertStatus(site.call('other'), 200);
  },
  async "customer rotate 'ACME Corp' --grace 7d < new-key.txt"(site, run) {
    await addCustomers(site, { plan: 'pro' });
    await run();
    await assertQuotas(site, 'abc', PRO);
    await assertQuotas(site, 'def', PRO);
  },
  async 'customer unrotate credential=sha256=ungWv48Bz-pBQUDeXa4iIw'(site, run) {
    await addCustomers(site, { plan: 'pro' });
    await site.type("sluice customer rotate 'ACME Corp' --grace 1s < new-key.txt");
    await site.type("sluice customer set 'ACME Corp' --label 'ACME new key'");
    await eventually('the old key is refused', async () => (await site.call('abc')).status === 403);
    await run();
    await assertStatus(site.call('abc'), 200);
  },
  async 'customer import customers.csv --dry-run'(site, run) {
    assert.match(await run(), /1 added/);
    await assertStatus(site.call('abc'), 401);
  },
  async 'customer list --team acme --csv > acme.csv'(site, run) {
    await addCustomers(site);
    await run();
    const csv = site.read('acme.csv');
    assert.match(csv, /ACME Corp/);
    assert.doesNotMatch(csv, /Globex/);
  },
  async 'customer list'(site, run) {
    await addCustomers(site);
    const output = await run();
    assert.match(output, /ACME Corp/);
    assert.match(output, /Globex/);
  },

  async 'quota 203.0.113.7'(site, run) {
    await lockOutUser(site);
    assert.match(await run(), /^failures: 95 of 100 left/m);
    await assertStatus(site.logIn('right'), 429);
  },
  async 'quota header:x-api-key=abc --limit monthly --reset'(site, run) {
    const remainingOf = async (key: string): Promise<number | undefined> => {
      const usage = (await site.call(key, '/usage')).json() as { limits: { remaining: number }[] };
      return usage.limits[0]?.remaining;
    };
    await addCustomers(site);
    for (const key of ['abc', 'other']) await assertStatus(site.call(key), 200);
    assert.equal(await remainingOf('abc'), FREE.monthly - 1);
    await run();
    await eventually('the quota is full', async () => (await remainingOf('abc')) === FREE.monthly);
    assert.equal(await remainingOf('other'), FREE.monthly - 1);
  },
  async 'quota 203.0.113.7,ada --limit guesses --reset'(site, run) {
    await lockOutUser(site);
    await run();
    await assertStatus(site.logIn('right'), 200);
  },
  async "quota 'ACME Corp' --limit per-key --rate 1000/1h --for 1d"(site, run) {
    await addCustomers(site);
    await useUpFreePlan(site);
    await run();
    await assertQuotas(site, 'abc', { ...FREE, 'per-key': 1_000 });
    await assertQuotas(site, 'other', FREE);
    assertAbout(await site.lifetimeOf(OVERRIDE_PATH), DAY_MS);
  },
  async "quota 'ACME Corp' --limit per-key --remove-override"(site, run) {
    await addCustomers(site, { plan: 'pro' });
    await site.put(OVERRIDE_PATH, { rate: '10000/1h' });
    await assertQuotas(site, 'abc', { 'per-key': 10_000 });
    await run();
    await assertQuotas(site, 'abc', PRO);
  },

  async 'block 203.0.113.7 --for 1h --reason scraping'(site, run) {
    await run();
    await assertStatus(site.visit(CLIENT), 403);
    await assertStatus(site.visit(BYSTANDER), 200);
    assertAbout(await site.lifetimeOf(`/v1/blocked/${CLIENT}`), HOUR_MS);
  },
  "block 'ACME Corp'": blocksCustomer,
  'block customer:team=acme': blocksCustomer,
  async 'block 192.0.2.9 198.51.100.0/24'(site, run) {
    await run();
    await assertStatus(site.visit('192.0.2.9'), 403);
    await assertStatus(site.visit('198.51.100.77'), 403);
    await assertStatus(site.visit(BYSTANDER), 200);
  },
  'block header:x-api-key=sha256=ungWv48Bz-pBQUDeXa4iIw': blocksCustomer,
  async "block 'header:user-agent=*GPTBot*'"(site, run) {
    await run();
    await assertStatus(site.visit(CLIENT, { 'User-Agent': 'Mozilla/5.0 (GPTBot/1.2)' }), 403);
    await assertStatus(site.visit(CLIENT, { 'User-Agent': 'Mozilla/5.0' }), 200);
  },
  async 'block --list'(site, run) {
    await site.put(`/v1/blocked/${CLIENT}`, { reason: 'scraping' });
    assert.match(await run(), /203\.0\.113\.7.*scraping/);
  },

  async 'unblock 203.0.113.7'(site, run) {
    await site.put(`/v1/blocked/${CLIENT}`, {});
    await assertStatus(site.visit(CLIENT), 403);
    await run();
    await assertStatus(site.visit(CLIENT), 200);
  },
  async "unblock 'ACME Corp'"(site, run) {
    await addCustomers(site, { plan: 'pro' });
    await site.put('/v1/blocked/header:x-api-key=abc', {});
    await assertStatus(site.call('abc'), 403);
    await run();
    await assertQuotas(site, 'abc', PRO);
  },
  async 'unblock 192.0.2.9 198.51.100.0/24'(site, run) {
    await site.type('sluice block 192.0.2.9 198.51.100.0/24');
    await run();
    await assertStatus(site.visit('192.0.2.9'), 200);
    await assertStatus(site.visit('198.51.100.77'), 200);
  },
};

/** Returns the examples in the help of {@link COMMANDS}, without the word `sluice`. */
function readExamples(): string[] {
  const program = commandLine('0.0.0', () => assert.fail('no command is run'));
  let help = '';
  for (const command of program.commands.filter((each) => COMMANDS.includes(each.name()))) {
    command.configureOutput({ writeOut: (output) => (help += output) }).outputHelp();
  }
  return help.match(/(?<=^ {2}sluice ).*/gm) ?? [];
}

describe('sluice check --strict', () => {
  const files = {
    'the file of all guides': TOGETHER,
    'the login in the file of the main path': withLogin(MAIN_PATH_FILE),
    'the login in the file of "Manage customers"': withLogin(
      parse(readRecipe('Start three instances', MANAGE_CUSTOMERS)),
    ),
  };
  for (const [name, file] of Object.entries(files)) {
    it(`accepts ${name}`, async () => {
      const path = join(temporaryFolder('guides'), 'sluice.yaml');
      writeFileSync(path, stringify(file));

      const { code, stderr } = await runInProcess(['check', '--strict', path]);

      assert.deepEqual({ code, stderr }, { code: 0, stderr: '' });
    });
  }
});

it('the login needs no API key, and the API still does', async () => {
  await using site = await startSite();

  await assertStatus(site.visit(CLIENT), 200);
  await assertStatus(site.logIn('right'), 200);
  await assertStatus(site.call('xyz'), 401);
});

describe('the examples of --help', () => {
  it('all have an expectation', () => {
    assert.deepEqual(readExamples().toSorted(), Object.keys(EXPECTATIONS).toSorted());
  });

  for (const [example, expectation] of Object.entries(EXPECTATIONS)) {
    it(`sluice ${example}`, async () => {
      await using site = await startSite();

      await expectation(site, () => site.type(`sluice ${example}`));
    });
  }
});
