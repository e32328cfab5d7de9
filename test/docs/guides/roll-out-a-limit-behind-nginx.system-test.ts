/** Follows "Roll out a limit behind nginx" on one machine and on two, with real nginx and Redis. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { HttpConnection, request } from '../../support/clients/http.ts';
import { configOf } from '../../support/docs/guide.ts';
import { readRecipe, readSections } from '../../support/docs/markdown.ts';
import { startShell } from '../../support/docs/shell.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { startReadyServer } from '../../support/servers/ready-server.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

const GUIDE = 'docs/guides/roll-out-a-limit-behind-nginx.md';
const LISTING = '6. See whom the limits would throttle';
const LOCATION = readRecipe('4. Switch nginx to Sluice', GUIDE, 'nginx');

const ABUSER = '203.0.113.9';
const ACME = { address: '198.51.100.7', key: 'abc' };
const VISITOR = { address: '192.0.2.1', key: 'ordinary' };

interface Client {
  readonly address: string;
  readonly key: string;
}

type Machine = Awaited<ReturnType<typeof startMachine>>;

/** Returns the settings of a step. Its windows last an hour, so that no quota returns meanwhile. */
function settingsOf(step: string, kind: string, replacements: Record<string, string> = {}): object {
  return configOf(readRecipe(step, GUIDE, kind), { '/1m': '/1h', ...replacements });
}

const firstFile = (application: string): object =>
  settingsOf('2. Write the configuration', 'yaml', {
    'http://127.0.0.1:3000': application,
    '/var/lib/sluice': temporaryFolder('data'),
  });
const CORRECTED_LIMITS = settingsOf('5. Set both rates', 'yaml partial');
const ENFORCED_LIMITS = settingsOf('7. Enforce the limits', 'yaml partial');

/** Replaces a file in one step, so that a reload never sees half of it. */
function replaceFile(path: string, text: string): void {
  writeFileSync(`${path}.new`, text);
  renameSync(`${path}.new`, path);
}

function nginxConfig(port: number, target: string): string {
  const tempPaths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${name};`,
  );
  // The clients of the test are on this machine, so nginx takes their addresses from a header.
  return `daemon off; pid nginx.pid; error_log stderr; events {}
    http {
      access_log off; ${tempPaths.join(' ')}
      server {
        listen 127.0.0.1:${port};
        set_real_ip_from 127.0.0.1; real_ip_header X-Test-Address;
        ${LOCATION.replace('http://127.0.0.1:8080', target)}
      }
    }`;
}

/** Starts Sluice, an nginx with workers in front of it, and a terminal in the directory `dir`. */
async function startMachine(settings: object) {
  await using stack = new AsyncDisposableStack();
  const dir = temporaryFolder('machine');
  const [port, adminPort, nginxPort] = [await freePort(), await freePort(), await freePort()];
  const url = `http://127.0.0.1:${port}`;
  const admin = `127.0.0.1:${adminPort}`;

  const file = join(dir, 'sluice.yaml');
  replaceFile(file, JSON.stringify(settings));
  const args = [file, '--listen', `127.0.0.1:${port}`, '--admin', admin];
  let sluice = await startAsChildProcess({ args });
  stack.defer(async () => void (await sluice.stop()));

  const pointNginxAt = (target: string): void =>
    replaceFile(join(dir, 'nginx.conf'), nginxConfig(nginxPort, target));
  pointNginxAt(url);
  const nginxArgs = ['-p', dir, '-c', 'nginx.conf', '-e', 'stderr'];
  stack.use(
    await startReadyServer({
      name: 'nginx',
      program: requireServer('nginx'),
      args: nginxArgs,
      dir,
      stopSignal: 'SIGTERM',
      async ready() {
        await using _connection = await HttpConnection.open(nginxPort);
        return true;
      },
    }),
  );

  const shell = stack.use(startShell());
  await shell.run(`cd '${dir}'
    sudo() { "$@"; }
    ssh() { cat "$1.journal"; }
    pgrep() { command '${requireServer('pgrep')}' "$@"; }
    jq() { command '${requireServer('jq')}' "$@"; }
    nginx() { command '${requireServer('nginx')}' ${nginxArgs.join(' ')} "$@" 2>&1; }
    sluice() {
      [ "$1" = suggest ] || set -- "$@" --admin ${admin}
      command sluice "$@"
    }`);

  const resources = stack.move();
  const countReloads = (): number => sluice.stdout().split('"msg":"reloaded"').length;
  return {
    dir,
    url,
    pointNginxAt,
    log: () => sluice.stdout(),
    run: (commands: string) => shell.run(commands.replace('/run/nginx.pid', 'nginx.pid')),
    /** Sends a POST through nginx, which would not retry it, and returns the status. */
    async send({ address, key }: Client): Promise<number> {
      const headers = { 'x-test-address': address, 'x-api-key': key, connection: 'close' };
      return (await request({ port: nginxPort, method: 'POST', headers })).status;
    },
    async edit(changes: object): Promise<void> {
      const reloads = countReloads();
      replaceFile(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), ...changes }));
      await eventually('Sluice reloads its file', () => countReloads() > reloads);
    },
    stopSluice: () => sluice.stop(),
    async startSluice(): Promise<void> {
      sluice = await startAsChildProcess({ args });
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

/** Runs the command of a `console` block, and compares the end of its output with the block. */
async function assertOutput(machine: Machine, section: string): Promise<void> {
  const [command = '', ...lines] = readRecipe(section, GUIDE, 'console').trimEnd().split('\n');
  const expected = lines.filter((line) => line !== '…');
  const output = (await machine.run(command.replace('$ ', ''))).trimEnd().split('\n');
  assert.deepEqual(lines.includes('…') ? output.slice(-expected.length) : output, expected);
}

/** Follows the steps of the upgrade under load, and returns the statuses that clients got. */
async function upgrade(machine: Machine, standIn: string): Promise<ReadonlySet<number>> {
  const section = readSections(GUIDE).find(({ title }) => title === 'Upgrade without a 502');
  const [reload, restart] = section?.blocks.map(({ text }) => text) ?? [];
  const [install, waitUntilReady] = restart?.split('\n') ?? [];
  assert.ok(reload && waitUntilReady);
  assert.match(install ?? '', /&& sudo systemctl restart sluice$/);

  const statuses = new Set<number>();
  let sent = 0;
  const sendAsNewClient = async (): Promise<void> => {
    sent++;
    statuses.add(await machine.send({ address: `192.0.2.${sent % 250}`, key: `key-${sent}` }));
  };
  let isDone = false;
  const load = (async () => {
    while (!isDone) await sendAsNewClient();
  })();
  const steps = (async () => {
    machine.pointNginxAt(standIn);
    await machine.run(reload);
    await machine.stopSluice();
    await sendAsNewClient();
    await machine.startSluice();
    await machine.run(waitUntilReady);
    machine.pointNginxAt(machine.url);
    await machine.run(reload);
    await sendAsNewClient();
  })().finally(() => {
    isDone = true;
  });
  await Promise.all([load, steps]);

  await eventually('requests pass through Sluice again', () => machine.log().includes('"request"'));
  return statuses;
}

/** Writes the nginx log of one of two machines: a request per second from 30 clients. */
function writeAccessLog(dir: string): void {
  const lines = Array.from({ length: 30 * 75 }, (_, i) => {
    const clock = new Date(Math.floor(i / 30) * 1_000).toISOString().slice(11, 19);
    const time = `16/Dec/2026:${clock} +0000`;
    return `192.0.2.${1 + (i % 30)} - - [${time}] "GET / HTTP/1.1" 200 2 "-" "curl"\n`;
  });
  mkdirSync(dir);
  writeFileSync(join(dir, 'access.log'), lines.join(''));
}

/** The pause keeps requests in progress while nginx reloads, and the load within the limits. */
const startApplication = () =>
  startUpstream(({ headers }, response) => {
    setTimeout(() => response.end(), String(headers['x-api-key']).startsWith('key-') ? 20 : 0);
  });

it('two machines throttle a client that makes up keys, block it, and upgrade without a 502', async () => {
  await using application = await startApplication();
  await using redis = await startRedis();
  const withRedis = settingsOf('3. Add Redis for several machines', 'yaml partial', {
    '"${SLUICE_REDIS_URL}"': `${redis.url}\n  timeout: ${PATIENCE}`,
  });
  await using one = await startMachine({ ...firstFile(application.url), ...withRedis });
  await using two = await startMachine({ ...firstFile(application.url), ...withRedis });
  const editBoth = (changes: object) => Promise.all([one.edit(changes), two.edit(changes)]);
  const bothAnswer = async (client: Client, status: number): Promise<boolean> =>
    (await one.send(client)) === status && (await two.send(client)) === status;

  for (const name of ['web-1', 'web-2']) writeAccessLog(join(one.dir, name));
  await assertOutput(one, '1. Choose a first rate');

  await editBoth(CORRECTED_LIMITS);
  await eventually('both instances have the same limits', async () =>
    /2 instances answered, all with the same/.test(await one.run('sluice status --fleet')),
  );
  for (let i = 0; i < 400; i++) {
    const machine = i % 2 === 0 ? one : two;
    assert.equal(await machine.send({ address: ABUSER, key: `made-up-${i}` }), 200);
    if (i < 160) assert.equal(await machine.send(ACME), 200);
  }
  await eventually('the lists have the busiest key and address of both machines', async () => {
    assert.ok(await bothAnswer(VISITOR, 200));
    const lists = await one.run(readRecipe('5. Set both rates', GUIDE, 'sh'));
    assert.match(lists, /per-key.*2 of 2 instances.*sha256=ungW.*per-address.*203\.0\.113\.9/s);
    return true;
  });

  await eventually('the list of the guide', async () => {
    writeFileSync(join(one.dir, 'web-1.journal'), `${one.log()}a line of systemd\n`);
    writeFileSync(join(one.dir, 'web-2.journal'), two.log());
    await one.run(readRecipe(LISTING, GUIDE, 'sh'));
    await assertOutput(one, LISTING);
    return true;
  });
  writeFileSync(join(one.dir, 'keys.txt'), `${ACME.key} ACME Corp\n`);
  await assertOutput(one, 'Find out whose key a hash is');

  await editBoth(ENFORCED_LIMITS);
  assert.ok(await bothAnswer({ address: ABUSER, key: 'another-made-up-key' }, 429));
  assert.ok(await bothAnswer(VISITOR, 200));
  // ACME now exceeds the default rates of both limits.
  for (let i = 0; i < 80; i++) assert.ok(await bothAnswer(ACME, 200));

  await one.run(readRecipe('Stop an abuser', GUIDE, 'sh'));
  await eventually('the address is blocked', () =>
    bothAnswer({ ...VISITOR, address: ABUSER }, 403),
  );
  await eventually('the key is blocked', () => bothAnswer({ ...VISITOR, key: ACME.key }, 403));

  assert.deepEqual(await upgrade(one, two.url), new Set([200]));
  assert.ok(await bothAnswer(ACME, 403));
});

it('one machine keeps its counters in an upgrade without a 502, and returns to shadow mode', async () => {
  await using application = await startApplication();
  await using machine = await startMachine({ ...firstFile(application.url), ...ENFORCED_LIMITS });
  for (let i = 0; i < 120; i++) assert.equal(await machine.send(VISITOR), 200);
  assert.equal(await machine.send(VISITOR), 429);

  assert.deepEqual(await upgrade(machine, application.url), new Set([200]));
  assert.equal(await machine.send(VISITOR), 429);

  await machine.edit(CORRECTED_LIMITS);
  assert.equal(await machine.send(VISITOR), 200);

  // Without the steps of the guide, a restart fails requests.
  await machine.stopSluice();
  assert.equal(await machine.send(VISITOR), 502);
});
