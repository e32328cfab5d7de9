/** Runs each step of the guide to logins, with the logins that its first step tells apart. */
import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import { parse } from 'yaml';
import { startApp, startAppWithForwardAuth } from '../../support/app.ts';
import { eventually } from '../../support/eventually.ts';
import type { Reply } from '../../support/http.ts';
import { request, startUpstream } from '../../support/http.ts';
import { readPage, readRecipe } from '../markdown.ts';
import { configOf, GUIDES, readFinalFile, readStepsFrom } from './guide.ts';

const ATTACKER = '192.0.2.1';
const NEIGHBOR = '192.0.2.2';
const HOUR_SECONDS = 3_600;

/** A row of the table in the first step. */
interface Login {
  readonly wrong: number;
  readonly right: number;
}

const API: Login = { wrong: 401, right: 200 };
const DJANGO: Login = { wrong: 200, right: 302 };

/** Starts a file behind a load balancer. The login responds with 403 without a CSRF token. */
async function startSite(file: string, login: Login) {
  await using stack = new AsyncDisposableStack();
  const application = stack.use(
    await startUpstream(async (message, response) => {
      const form = new URLSearchParams(await text(message));
      if (message.url === '/login') {
        const status = form.get('password') === 'right' ? login.right : login.wrong;
        response.statusCode = form.has('csrf') ? status : 403;
      }
      response.end();
    }),
  );
  const config = configOf(file, { 'http://127.0.0.1:3000': application.url });
  const app = stack.use(await startApp({ ...config, trustedProxies: ['127.0.0.1'] }));

  const post = (body: string, address = ATTACKER): Promise<Reply> => {
    const headers = {
      Accept: 'text/html',
      'Content-Type': 'application/x-www-form-urlencoded',
      'X-Forwarded-For': address,
    };
    return request({ port: app.port, method: 'POST', path: '/login', headers, body });
  };
  const logIn = async (username: string, password: string, address?: string): Promise<number> =>
    (await post(`csrf=x&username=${username}&password=${password}`, address)).status;

  const owned = stack.move();
  return { app, post, logIn, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

type Site = Awaited<ReturnType<typeof startSite>>;

function withStatusOf({ wrong }: Login, file: string): string {
  return file.replaceAll('status: 401', `status: ${wrong}`);
}

/** Adds the override of the guide's checks to `failures`, which is the last limit. */
function withOverride(file: string): string {
  const [override] = /overrides: \[.*?\]/.exec(readPage(GUIDES.login).text) ?? assert.fail();
  return `${file}    ${override.replace('127.0.0.1', ATTACKER)}\n`;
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
        const [, message = ''] =
          /must fail with \*\*(.+?)\*\*/.exec(readPage(GUIDES.login).text) ?? assert.fail();
        assert.ok(reply.text().includes(message), reply.text());
        assert.equal(await site.logIn('bob', 'right'), login.right);
        assert.equal(await site.logIn('ada', 'right', NEIGHBOR), login.right);
      });
    }

    it('stop after five in parallel, and ban nobody', async () => {
      await using site = await startSite(step.text, API);

      const guesses = Array.from({ length: 120 }, () => site.logIn('ada', 'wrong'));

      const statuses = await Promise.all(guesses);
      assert.equal(statuses.filter((status) => status === API.wrong).length, 5);
      assert.equal(await site.logIn('bob', 'right'), API.right);
    });

    it('fail the check if the file counts CSRF errors instead', async () => {
      await using site = await startSite(step.text.replaceAll('401', '403'), DJANGO);

      assert.equal((await checkGuesses(site, DJANGO)).status, DJANGO.right);
    });

    it('all count without charge and reserve, if both statuses are the same', async () => {
      const login = { wrong: 302, right: 302 };
      const file = step.text.replaceAll(/^ +(?:charge|reserve):.*\n/gm, '');
      await using site = await startSite(file, login);

      assert.equal((await checkGuesses(site, login)).status, 429);
    });

    it('get a 429 at once if the field has another name', async () => {
      await using site = await startSite(step.text, API);

      const reply = await site.post('csrf=x&email=ada');

      assert.deepEqual([reply.status, reply.header('retry-after')], [429, undefined]);
      assert.match(reply.text(), /body username/);
      await eventually('the log names the field', () =>
        /"status":429.*body username/.test(site.app.stdout()),
      );
    });
  });
}

for (const step of readStepsFrom('Limit wrong passwords across accounts', GUIDES.login)) {
  describe(`failures after "${step.title}"`, () => {
    const file = withStatusOf(DJANGO, step.text);

    it('stop after 100 accounts', async () => {
      await using site = await startSite(file, DJANGO);

      await tryAccounts(site, 100);

      assert.equal(await site.logIn('ada', 'wrong'), 429);
      assert.equal(await site.logIn('ada', 'right', NEIGHBOR), DJANGO.right);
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
    await using site = await startSite(withOverride(withStatusOf(DJANGO, step.text)), DJANGO);
    const secondsToWait = async (): Promise<number> =>
      Number((await site.post('csrf=x&username=ada&password=right')).header('retry-after'));
    await tryAccounts(site, 2);

    assert.equal(await site.logIn('ada', 'wrong'), 429);

    await eventually('the ban is logged', () => site.app.stdout().includes('key banned'));
    assert.ok((await secondsToWait()) > 5 * HOUR_SECONDS);
    const page = await request({ port: site.app.port, headers: { 'X-Forwarded-For': ATTACKER } });
    assert.equal(page.status, 200);

    const [, keys] = /-X DELETE http:\/\/[\d.:]+(\S+\/)/.exec(readPage(GUIDES.login).text) ?? [];
    await request({ port: site.app.adminPort, method: 'DELETE', path: `${keys}${ATTACKER}` });
    assert.equal(await site.logIn('ada', 'right'), DJANGO.right);
  });
}

it('the limit for forward auth allows five attempts from each IP address', async () => {
  const { limits } = parse(readRecipe('If you use forward auth', GUIDES.login, 'yaml partial'));
  const config = configOf(readFinalFile(GUIDES.login), {
    'per-address, guesses, failures': 'attempts',
  });
  await using app = await startAppWithForwardAuth({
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
