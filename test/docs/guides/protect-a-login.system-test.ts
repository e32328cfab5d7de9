/** Runs each step of the guide to logins, with the logins that its first step tells apart. */
import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import { parse } from 'yaml';
import type { Reply } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { commandsIn } from '../../support/docs/commands.ts';
import { configOf, GUIDES, readFinalFile, readStepsFrom } from '../../support/docs/guide.ts';
import { readPage, readRecipe, readSections } from '../../support/docs/markdown.ts';
import { typeCommand } from '../../support/docs/shell.ts';
import { startInProcess, startInProcessWithForwardAuth } from '../../support/instances/app.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const ATTACKER = '192.0.2.1';
const NEIGHBOR = '192.0.2.2';
const HOUR_SECONDS = 3_600;
const UNLOCK = 'Unlock a user';

/** A row of the table in the first step. */
interface Login {
  readonly wrong: number;
  readonly right: number;
}

const API: Login = { wrong: 401, right: 200 };
const DJANGO: Login = { wrong: 200, right: 302 };

/**
 * Returns the status of a login, which is 403 without a CSRF token. Like WordPress, the login fails
 * if `redirect_to` is an array. Like Keycloak, it takes the second factor at the same path.
 */
function statusOf(form: URLSearchParams, login: Login): number {
  if (!form.has('csrf')) return 403;
  if (form.get('password') === 'right' || form.get('otp') === 'right') return login.right;
  return form.has('redirect_to[]') ? 500 : login.wrong;
}

/** Starts a file behind a load balancer. Like Apache, the application honors `Range`. */
async function startSite(file: string, login: Login) {
  await using stack = new AsyncDisposableStack();
  const database = { isDown: false };
  const application = stack.use(
    await startUpstream(async (message, response) => {
      const form = new URLSearchParams(await text(message));
      if (message.url === '/login') {
        const status = database.isDown ? 503 : statusOf(form, login);
        response.statusCode = status === 200 && message.headers.range ? 206 : status;
      }
      response.end();
    }),
  );
  const config = configOf(file, { 'http://127.0.0.1:3000': application.url });
  const app = stack.use(await startInProcess({ ...config, trustedProxies: ['127.0.0.1'] }));

  const post = (body: string, address = ATTACKER, moreHeaders = {}): Promise<Reply> => {
    const headers = {
      Accept: 'text/html',
      'Content-Type': 'application/x-www-form-urlencoded',
      'X-Forwarded-For': address,
      ...moreHeaders,
    };
    return request({ port: app.port, method: 'POST', path: '/login', headers, body });
  };
  const logIn = async (username: string, password: string, address?: string): Promise<number> =>
    (await post(`csrf=x&username=${username}&password=${password}`, address)).status;

  const owned = stack.move();
  return { app, database, post, logIn, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

type Site = Awaited<ReturnType<typeof startSite>>;

/** Uses the statuses from the guide's table, but keeps `5xx` out of a limit that lacks it. */
function withStatusOf({ right }: Login, file: string): string {
  const row = readPage(GUIDES.login).rows.find(([, status]) => status === String(right));
  const [statuses] = /\[.*\]/.exec(row?.[2] ?? '') ?? assert.fail();
  return file.replaceAll(/(?<=status: )\[.*?\]/g, (inFile) =>
    inFile.includes('5xx') ? statuses : statuses.replace(', 5xx', ''),
  );
}

/** Allows an IP address 10 failures instead of 100. */
function scaledDown(file: string): string {
  return file.replaceAll('rate: 100/1h', 'rate: 10/1h');
}

/** Sends requests one after the other, and returns how many of them were not throttled. */
async function countForwarded(count: number, send: (i: number) => Promise<Reply>): Promise<number> {
  let forwarded = 0;
  for (let i = 0; i < count; i++) {
    if ((await send(i)).status !== 429) forwarded += 1;
  }
  return forwarded;
}

/** Adds the override of the guide's checks to the last limit. */
function withOverride(file: string): string {
  const [override] = /overrides: \[.*?\]/.exec(readPage(GUIDES.login).text) ?? assert.fail();
  return `${file}    ${override.replace('127.0.0.1', ATTACKER)}\n`;
}

/** Returns the commands of "Unlock a user" that reset these limits, for the attacker's address. */
function unlockCommands(...limits: readonly string[]): string[] {
  const { blocks } =
    readSections(GUIDES.login).find(({ title }) => title === UNLOCK) ?? assert.fail();
  const commands = blocks.flatMap(({ info, text }) => commandsIn(info, text));
  return limits.map((limit) => {
    const command = commands.find((each) => each.includes(`--limit ${limit} `));
    return (command ?? assert.fail(limit)).replace('203.0.113.7', ATTACKER);
  });
}

/** Runs commands that must succeed, and returns the output of the last command. */
async function type({ app }: Site, ...commands: readonly string[]): Promise<string> {
  let output = '';
  for (const command of commands) {
    const { code, stdout, stderr } = await typeCommand(command, app.adminPort);
    assert.equal(code, 0, `${command}\n${stderr}`);
    output = stdout;
  }
  return output;
}

/** Enters five wrong passwords and the right one, as the guide asks, and returns the last reply. */
async function checkGuesses(site: Site, login: Login): Promise<Reply> {
  for (const name of ['ada', 'Ada', 'ada', 'ADA', 'ada']) {
    assert.equal(await site.logIn(name, 'wrong'), login.wrong);
  }
  return await site.post('csrf=x&username=ada&password=right');
}

/** Sends a wrong password for each of several accounts. All must reach the application. */
async function tryAccounts(site: Site, count: number): Promise<void> {
  for (let i = 0; i < count; i++) assert.equal(await site.logIn(`u${i}`, 'wrong'), DJANGO.wrong);
}

for (const step of readStepsFrom('Limit wrong passwords for each account', GUIDES.login)) {
  describe(`guesses after "${step.title}"`, () => {
    for (const login of [API, DJANGO]) {
      it(`stop after five with the status ${login.wrong}, and lock out nobody else`, async () => {
        await using site = await startSite(withStatusOf(login, step.text), login);
        for (let i = 0; i < 10; i++) assert.equal(await site.logIn('ada', 'right'), login.right);

        const reply = await checkGuesses(site, login);

        assert.equal(reply.status, 429);
        const message = 'Rate limit exceeded';
        assert.ok(reply.text().includes(message), reply.text());
        assert.ok(readPage(GUIDES.login).text.includes(message), 'the guide shows the message');
        assert.equal(await site.logIn('bob', 'right'), login.right);
        assert.equal(await site.logIn('ada', 'right', NEIGHBOR), login.right);
      });
    }

    it('stop after five in parallel, and ban nobody', async () => {
      await using site = await startSite(scaledDown(step.text), API);

      const guesses = Array.from({ length: 30 }, () => site.logIn('ada', 'wrong'));

      const statuses = await Promise.all(guesses);
      assert.equal(statuses.filter((status) => status === API.wrong).length, 5);
      assert.equal(await site.logIn('bob', 'right'), API.right);
    });

    it('stop after five if the attacker changes the status of a failure', async () => {
      await using site = await startSite(withStatusOf(DJANGO, step.text), DJANGO);
      const withRange = () =>
        site.post('csrf=x&username=ada&password=wrong', ATTACKER, { Range: 'bytes=0-0' });
      const withArray = () => site.post('csrf=x&username=bob&password=wrong&redirect_to[]=x');

      assert.equal(await countForwarded(10, withRange), 5);
      assert.equal(await countForwarded(10, withArray), 5);
    });

    it('let second factors pass, which lack the field', async () => {
      await using site = await startSite(withStatusOf(DJANGO, step.text), DJANGO);

      assert.equal(await countForwarded(10, () => site.post('csrf=x&otp=right')), 10);
    });

    it('fail the check if the file has the statuses of another row', async () => {
      await using site = await startSite(withStatusOf(API, step.text), DJANGO);

      assert.equal((await checkGuesses(site, DJANGO)).status, DJANGO.right);
    });

    it('all count without charge and reserve, if both statuses are the same', async () => {
      const login = { wrong: 302, right: 302 };
      const file = step.text.replaceAll(/^ +(?:charge|reserve):.*\n/gm, '');
      await using site = await startSite(file, login);

      assert.equal((await checkGuesses(site, login)).status, 429);
    });

    it('stop after five for all accounts if the field has another name', async () => {
      await using site = await startSite(step.text, API);

      assert.equal(await countForwarded(10, (i) => site.post(`csrf=x&email=u${i}`)), 5);

      assert.equal(await site.logIn('ada', 'right'), API.right);
      assert.equal((await site.post('csrf=x&otp=right', NEIGHBOR)).status, API.right);
    });
  });
}

for (const step of readStepsFrom('Limit wrong passwords across accounts', GUIDES.login)) {
  describe(`failures after "${step.title}"`, () => {
    const file = withStatusOf(DJANGO, step.text);

    it('stop at the limit', async () => {
      await using site = await startSite(scaledDown(file), DJANGO);

      await tryAccounts(site, 10);

      assert.equal(await site.logIn('ada', 'wrong'), 429);
      assert.equal(await site.logIn('ada', 'right', NEIGHBOR), DJANGO.right);
    });

    it('stop at the limit if the attacker causes server errors', async () => {
      await using site = await startSite(scaledDown(file), DJANGO);
      const guess = (i: number) => site.post(`csrf=x&username=u${i}&redirect_to[]=x`);

      assert.equal(await countForwarded(15, guess), 10);
    });

    it('let an office log in at once, even after 99 typos', async () => {
      await using site = await startSite(file, DJANGO);
      await tryAccounts(site, 99);

      const logins = Array.from({ length: 120 }, (_, i) => site.logIn(`u${i}`, 'right'));

      assert.deepEqual(new Set(await Promise.all(logins)), new Set([DJANGO.right]));
    });

    it('stop after two accounts during the check, but only for the reader', async () => {
      await using site = await startSite(withOverride(file), DJANGO);

      await tryAccounts(site, 2);

      assert.equal(await site.logIn('ada', 'wrong'), 429);
      for (const name of ['a', 'b', 'c']) {
        assert.equal(await site.logIn(name, 'wrong', NEIGHBOR), DJANGO.wrong);
      }
    });
  });
}

for (const step of readStepsFrom('Ban attackers', GUIDES.login)) {
  it(`"${step.title}" closes only the login, until the ban is ended`, async () => {
    await using site = await startSite(withStatusOf(DJANGO, scaledDown(step.text)), DJANGO);
    const secondsToWait = async (): Promise<number> =>
      Number((await site.post('csrf=x&username=ada&password=right')).header('retry-after'));
    await tryAccounts(site, 10);

    assert.equal(await site.logIn('ada', 'wrong'), 429);

    await eventually('the ban is logged', () => site.app.stdout().includes('key banned'));
    assert.ok((await secondsToWait()) > 5 * HOUR_SECONDS);
    const page = await request({ port: site.app.port, headers: { 'X-Forwarded-For': ATTACKER } });
    assert.equal(page.status, 200);

    await type(site, ...unlockCommands('attackers', 'failures'));
    assert.equal(await site.logIn('ada', 'right'), DJANGO.right);
  });

  it(`"${step.title}" bans nobody during an outage`, async () => {
    await using site = await startSite(scaledDown(step.text), API);
    const logIn = (i: number) => site.post(`csrf=x&username=u${i}&password=right`);
    site.database.isDown = true;
    assert.equal(await countForwarded(20, logIn), 10);
    site.database.isDown = false;

    // A ban would outlast the counter of `failures`.
    const path = `/v1/limits/failures/keys/${ATTACKER}`;
    await request({ port: site.app.adminPort, method: 'DELETE', path });

    assert.equal(await site.logIn('ada', 'right'), API.right);
    assert.doesNotMatch(site.app.stdout(), /key banned/);
  });
}

describe(UNLOCK, () => {
  const file = withStatusOf(DJANGO, readFinalFile(GUIDES.login));

  it('works with the account name, and unlocks no other account', async () => {
    await using site = await startSite(file, DJANGO);
    for (let i = 0; i < 5; i++) await site.logIn('bob', 'wrong');
    assert.equal((await checkGuesses(site, DJANGO)).status, 429);

    await type(site, ...unlockCommands('guesses'));

    assert.equal(await site.logIn('ada', 'right'), DJANGO.right);
    assert.equal(await site.logIn('bob', 'right'), 429);
  });

  it('works with the key that top lists', async () => {
    await using site = await startSite(file, DJANGO);
    assert.equal((await checkGuesses(site, DJANGO)).status, 429);
    const [top] = /sluice top [^`]+/.exec(readPage(GUIDES.login).text) ?? assert.fail();
    const key = await eventually('top lists the key', async () => {
      return /\S+,sha256=\S+/.exec(await type(site, `${top} --once`))?.[0];
    });

    await type(site, `sluice quota ${key} --limit guesses --reset`);

    assert.equal(await site.logIn('ada', 'right'), DJANGO.right);
  });

  const shortcuts = {
    'sluice unblock': [`sluice unblock ${ATTACKER}`],
    'a reset of attackers alone': unlockCommands('attackers'),
    'a reset of failures alone': unlockCommands('failures'),
  };
  for (const [name, commands] of Object.entries(shortcuts)) {
    it(`takes more than ${name} if the address is banned`, async () => {
      await using site = await startSite(scaledDown(file), DJANGO);
      await tryAccounts(site, 10);
      assert.equal(await site.logIn('ada', 'right'), 429);
      assert.match(await type(site, `sluice quota ${ATTACKER}`), /^attackers.*: banned/m);

      await type(site, ...commands);

      assert.equal(await site.logIn('ada', 'right'), 429);
    });
  }
});

it('the limit for forward auth allows five attempts from each IP address', async () => {
  const { limits } = parse(readRecipe('If you use forward auth', GUIDES.login, 'yaml partial'));
  const config = configOf(readFinalFile(GUIDES.login), {
    'per-address, guesses, failures, attackers': 'attempts',
  });
  await using app = await startInProcessWithForwardAuth({
    ...config,
    limits,
    trustedProxies: ['127.0.0.1'],
  });
  const attempt = async (address: string): Promise<number> => {
    const headers = {
      'X-Forwarded-Method': 'POST',
      'X-Forwarded-Host': 'example.com',
      'X-Forwarded-Uri': '/login',
      'X-Forwarded-For': address,
    };
    return (await request({ port: app.forwardAuthPort, path: '/v1/check', headers })).status;
  };

  for (let i = 0; i < 5; i++) assert.equal(await attempt(ATTACKER), 200);
  assert.equal(await attempt(ATTACKER), 429);
  assert.equal(await attempt(NEIGHBOR), 200);
});
