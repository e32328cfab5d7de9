/** `sluice block`: blocks a client on all routes of a running instance. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { describe, it } from 'node:test';
import { promisify } from 'node:util';
import { blockCommand } from '../../../src/cli/block/block.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { runInProcess } from '../../support/instances/command.ts';
import { MAIN_FILE } from '../../support/instances/gateway-process.ts';
import { startIssuer } from '../../support/stand-ins/issuer.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const TOKEN = 'a-token-long-enough';

/** Starts an instance, and returns functions that run commands directly or in a shell. */
async function startForBlocks(settings: object = {}) {
  const tokens = {
    oncall: TOKEN,
    blocker: { token: `${TOKEN}-to-block`, may: ['block'] },
    reader: { token: `${TOKEN}-to-read`, may: ['read'] },
  };
  const app = await startInProcess({
    admin: { listen: '127.0.0.1:0', tokens },
    routes: [{ respond: {} }],
    ...settings,
  });
  const admin = `127.0.0.1:${app.adminPort}`;
  const env = { SLUICE_ADMIN_TOKEN: TOKEN };
  const definition = `sluice() { "${process.execPath}" "${MAIN_FILE}" "$@" --admin ${admin}; }`;
  return {
    adminUrl: app.adminUrl,
    run: (...args: readonly string[]) => runInProcess([...args, '--admin', admin], { env }),
    shell: (line: string) =>
      promisify(execFile)('sh', ['-c', `${definition}; ${line}`], {
        env: { ...process.env, ...env },
      }),
    [Symbol.asyncDispose]: () => app[Symbol.asyncDispose](),
  };
}

describe('sluice block', () => {
  it('denies all requests of a client until it is unblocked', async () => {
    await using app = await startInProcess({
      admin: { listen: '127.0.0.1:0', tokens: { oncall: TOKEN } },
      routes: [{ respond: { body: 'ok' } }],
    });
    const run = (token: string, ...args: readonly string[]) =>
      runInProcess([...args, '--admin', `127.0.0.1:${app.adminPort}`], {
        env: { SLUICE_ADMIN_TOKEN: token },
      });
    const status = async (): Promise<number> =>
      (await request({ port: app.port, path: '/any', headers: { 'x-api-key': 'stolen' } })).status;

    assert.equal(await status(), 200);
    const blocked = await run(TOKEN, 'block', '127.0.0.1', '--for', '1h', '--reason', 'scraping');
    assert.deepEqual([blocked.code, blocked.stderr], [0, '']);
    assert.match(blocked.stdout, /^ip=127\.0\.0\.1 is blocked until 20\d\d-.*Z\n$/);
    assert.equal(await status(), 403);
    assert.equal((await run(TOKEN, 'unblock', '127.0.0.1')).stdout, 'ip=127.0.0.1 is unblocked\n');
    assert.equal(await status(), 200);

    const key = await run(TOKEN, 'block', 'header:x-api-key=stolen');
    assert.equal(key.stdout, `credential=${hashText('stolen')} is blocked\n`);
    assert.equal(await status(), 403);
    assert.doesNotMatch(app.stdout(), /stolen/);

    const again = await run(TOKEN, 'unblock', '127.0.0.1');
    assert.deepEqual([again.code, again.stdout], [1, '']);
    assert.match(again.stderr, /^sluice: http:.* responded with 404: there is no such block .*\n$/);
    assert.match(
      (await run('wrong', 'block', '127.0.0.1')).stderr,
      /refused the token in SLUICE_ADMIN_TOKEN/,
    );
    assert.equal((await run(TOKEN, 'block', '127.0.0')).code, 2);
    assert.equal((await run(TOKEN, 'block', '127.0.0.1', '--for', 'ever')).code, 2);
  });

  it('accepts a key as sluice top prints it, or says how to write it', async () => {
    await using app = await startInProcess({
      routes: [{ respond: {}, limits: ['api'] }],
      limits: { api: { key: 'header:x-api-key', rate: '100/1m' } },
    });
    const run = (...args: readonly string[]) =>
      runInProcess([...args, '--admin', `127.0.0.1:${app.adminPort}`]);
    const status = async (): Promise<number> =>
      (await request({ port: app.port, headers: { 'x-api-key': 'stolen' } })).status;

    const hash = hashText('stolen');
    const bare = await run('block', hash);
    assert.equal(bare.code, 2);
    const [, suggested = ''] = /such as (\S+)\)$/m.exec(bare.stderr) ?? [];
    assert.equal(await status(), 200);
    assert.equal((await run('block', `${suggested}  banned`)).code, 0);
    assert.equal(await status(), 403);

    // Hashing these again would block nobody.
    const flags = { admin: app.adminUrl };
    for (const text of [`${suggested} Acme`, suggested.slice(0, -1)])
      await assert.rejects(
        blockCommand('PUT', [text], flags),
        /a hash is sha256= followed by exactly 22 characters/,
      );
    for (const text of [`${suggested},secret`, '192.0.2.7,secret'])
      await assert.rejects(blockCommand('DELETE', [text], flags), /^(?!.*secret).*several parts/);
    for (const text of ['secret', 'a.secret.token'])
      await assert.rejects(
        blockCommand('DELETE', [text], flags),
        /^(?!.*secret).*sluice top shows/,
      );

    for (const text of ['header:x-tenant=acme (Acme Inc)', 'jwt:sub=42 (Ada)  banned'])
      await assert.rejects(blockCommand('PUT', [text], flags), /leave out the label/);
    assert.equal((await run('block', 'header:User-Agent=Crawler/1.0 (compatible)')).code, 0);
  });

  it('needs --yes to block everybody, and names a wider block that remains', async () => {
    await using app = await startInProcess({ routes: [{ respond: {} }] });
    const run = (...args: readonly string[]) =>
      runInProcess([...args, '--admin', `127.0.0.1:${app.adminPort}`]);
    const status = async (): Promise<number> => (await request({ port: app.port })).status;

    const refused = await run('block', '0.0.0.0/0');
    assert.deepEqual([refused.code, refused.stdout], [1, '']);
    assert.match(refused.stderr, /^sluice: this block may lock out all clients.*--yes\)\n$/);
    assert.equal(await status(), 200);
    assert.equal((await run('block', '0.0.0.0/0', '--yes')).code, 0);
    assert.equal(await status(), 403);

    assert.equal((await run('block', '127.0.0.0/24')).code, 0);
    const { stdout } = await run('unblock', '127.0.0.0/24');
    assert.equal(stdout, 'ip=127.0.0.0/24 is still blocked by ip=0.0.0.0/0\n');
  });

  it('says which block it has replaced, or that a longer block stays', async () => {
    await using app = await startForBlocks();
    await app.run('block', '192.0.2.7', '--reason', 'fraud');

    const shorter = await app.run('block', '192.0.2.7', '192.0.2.8', '--for', '1h');
    assert.equal(shorter.code, 0);
    assert.match(shorter.stdout, /^ip=192.0.2.7 is blocked\nip=192.0.2.8 is blocked until \S+Z\n$/);
    assert.match(shorter.stderr, /warning: the permanent block stays/);

    const extended = await app.run('block', '192.0.2.7', '192.0.2.8');
    assert.match(
      extended.stdout,
      /is blocked\nthis replaces a permanent block \(reason: fraud\)\n/,
    );
    assert.match(extended.stdout, /is blocked\nthis replaces a block until \S+Z\n$/);
  });

  it('names the network or the file that keeps an address blocked', async () => {
    await using app = await startForBlocks({ block: ['198.51.100.0/24'] });
    await app.run('block', '192.0.2.0/24');

    const inRecord = await app.run('unblock', '192.0.2.7');
    assert.match(inRecord.stderr, /blocked by ip=192\.0\.2\.0\/24 \(unblock that network/);
    const inFile = await app.run('unblock', '198.51.100.7');
    assert.match(inFile.stderr, /blocked by ip=198\.51\.100\.0\/24 \(.*configuration file/);
    assert.deepEqual([inRecord.code, inFile.code], [1, 1]);
  });

  it('prints the command that keeps a client from being banned again', async () => {
    await using app = await startInProcess({
      routes: [{ respond: {}, limits: ['login'] }],
      limits: { login: { key: 'ip', rate: '1/7d', ban: '6h' } },
    });
    const status = async (): Promise<number> => (await request({ port: app.port })).status;
    assert.deepEqual([await status(), await status()], [200, 429]);

    const { stdout } = await runInProcess(['unblock', '127.0.0.1', '--admin', app.adminUrl]);
    const [, command = ''] = /^ {2}sluice (quota .* --reset.*)$/m.exec(stdout) ?? [];
    assert.match(stdout, /no longer banned by login\n.*banned again/);
    assert.equal((await runInProcess(command.split(' '))).code, 0);
    assert.equal(await status(), 200);
  });

  it('ends at the time in --expires, and prints it in UTC', async () => {
    await using app = await startForBlocks();

    for (const [expires, end] of [
      ['2999-01-31', '2999-01-31T00:00:00.000Z'],
      ['2999-02-01T00:30:00+01:00', '2999-01-31T23:30:00.000Z'],
    ] as const) {
      const { stdout } = await app.run('block', '192.0.2.7', '--expires', expires);
      assert.ok(stdout.startsWith(`ip=192.0.2.7 is blocked until ${end}\n`), stdout);
      assert.ok((await app.run('block', '--list')).stdout.includes(end));
    }
  });

  it('refuses an end that is past, impossible or given twice', async () => {
    await using app = await startForBlocks();

    for (const [flags, expected] of [
      ['--expires 2020-01-31', /2020-01-31T00:00:00.000Z is in the past/],
      ['--expires 2999-02-30', /no such day/],
      ['--expires 2999-02-30T12:00:00Z', /no such day/],
      ['--expires 2999-01-31T25:00:00Z', /no such time/],
      ['--expires Friday', /use a date/],
      ['--expires 2999-01-31 --for 1h', /cannot be used with/],
    ] as const) {
      const { code, stderr } = await app.run('block', '192.0.2.7', ...flags.split(' '));
      assert.equal(code, 2, flags);
      assert.match(stderr, expected);
    }
    assert.equal((await app.run('block', '--list')).stdout, 'no client is blocked\n');
  });

  it('reports no change if --admin names another service that answers with JSON', async () => {
    const methods = new Set<string | undefined>();
    await using other = await startUpstream(({ method }, response) => {
      methods.add(method);
      response.setHeader('content-type', 'application/json').end('{"ok":true}');
    });

    for (const line of ['block 192.0.2.7', 'unblock 192.0.2.7', 'block ACME', 'block --list']) {
      const result = await runInProcess([...line.split(' '), '--admin', `127.0.0.1:${other.port}`]);
      assert.deepEqual([result.code, result.stdout], [1, ''], line);
      assert.match(result.stderr, /is not the admin listener of Sluice/);
    }
    assert.ok(!methods.has('PUT') && !methods.has('DELETE'));
  });

  it('accepts each ID with a literal * that a command prints', async () => {
    await using issuer = await startIssuer();
    await using app = await startForBlocks({
      customers: 'jwt:sub',
      jwt: issuer.jwt,
      routes: [{ respond: {}, limits: ['per-user'] }],
      limits: { 'per-user': { key: 'jwt:sub', rate: '5/1h' } },
    });
    await app.shell('echo "a*b" | sluice customer add --label Star');
    const id = 'jwt:sub=a%2Ab';

    for (const line of [
      'customer list',
      'quota Star',
      `quota ${id}`,
      `customer set ${id} --team stars`,
      'block Star',
      'block --list',
      'customer list',
      `unblock ${id}`,
      `block ${id}`,
    ]) {
      const { code, stdout, stderr } = await app.run(...line.split(' '));
      assert.equal(code, 0, stderr);
      assert.ok(stdout.includes(id) && !(stdout + stderr).includes('*'), `${line}: ${stdout}`);
    }
    assert.match((await app.run('block', 'jwt:sub=a*b')).stderr, /write %2A for a literal/);
  });

  it('names the scope that its token lacks', async () => {
    await using app = await startInProcess({
      admin: { listen: '127.0.0.1:0', tokens: { invoices: { token: TOKEN, may: ['read'] } } },
      routes: [{ respond: {} }],
    });
    const admin = `127.0.0.1:${app.adminPort}`;
    const { code, stderr } = await runInProcess(['block', '192.0.2.7', '--admin', admin], {
      env: { SLUICE_ADMIN_TOKEN: TOKEN },
    });
    assert.equal(code, 1);
    assert.equal(
      stderr,
      `sluice: http://${admin} responded with 403: the token invoices lacks the scope "block" ` +
        '(use another token, or add the scope to admin.tokens.invoices.may)\n',
    );
  });
});

describe('sluice block with several clients', () => {
  it('changes nothing if any argument is refused', async () => {
    await using app = await startForBlocks({ trustedProxies: ['198.51.100.1'] });
    for (const [line, expected] of [
      ['block 192.0.2.1 1h', /client 2 of 2: .*--for 1h/],
      ['block 192.0.2.1 10.0.0.0/8', /client 2 of 2 .*--yes/],
      ['block 192.0.2.1 198.51.100.1', /client 2 of 2 .*trusted proxy/],
    ] as const) {
      const { code, stdout, stderr } = await app.run(...line.split(' '));
      assert.match(stderr, expected);
      assert.deepEqual([code !== 0, stdout], [true, '']);
    }
    assert.equal((await app.run('block', '--list')).stdout, 'no client is blocked\n');

    await app.run('block', '192.0.2.1');
    assert.equal((await app.run('unblock', '192.0.2.1', '192.0.2')).code, 2);
    assert.match((await app.run('block', '--list')).stdout, /192\.0\.2\.1/);
  });

  it('names the failed clients without their credentials', async () => {
    await using app = await startForBlocks();
    const blocked = await app.run(
      'block',
      'secret',
      '192.0.2.1',
      'ab:deadbeef12',
      '192.0.2.3,192.0.2.4',
      'jwt:sub=42',
    );
    assert.deepEqual([blocked.code, blocked.stdout], [2, '']);
    assert.deepEqual(blocked.stderr.match(/(?<=^sluice: client )\d/gm), ['1', '3', '4']);
    assert.match(blocked.stderr, /client 4 of 5: .*separate arguments/);

    await app.run('block', '192.0.2.1');
    const unblocked = await app.run('unblock', 'header:x-api-key=secret', '192.0.2.1');
    assert.deepEqual([unblocked.code, unblocked.stdout], [1, 'ip=192.0.2.1 is unblocked\n']);
    assert.match(unblocked.stderr, /client 1 of 2 \(credential=sha256=\S+\): .*no such block/);

    const likeFlag = await app.run('block', '-x_secret1');
    assert.doesNotMatch(blocked.stderr + unblocked.stderr + likeFlag.stderr, /secret|deadbeef/);
  });

  it('blocks no part of a reason or a user agent that lacks its quotes', async () => {
    await using app = await startForBlocks();
    for (const line of [
      '192.0.2.1 --reason attacks 10.0.0.5',
      '--reason=same as 10.0.0.5 192.0.2.1',
      'header:user-agent=Mozilla/5.0 EvilBot',
    ]) {
      assert.match((await app.run('block', ...line.split(' '))).stderr, /in quotes/, line);
    }
    assert.equal((await app.run('block', '--list')).stdout, 'no client is blocked\n');

    const quoted = await app.run('block', '--reason', 'a b', 'header:user-agent=curl', '192.0.2.1');
    assert.deepEqual([quoted.code, quoted.stderr], [0, '']);
  });
});

describe('sluice block --list', () => {
  it('shows ends and reasons, and clients that can be pasted into unblock', async () => {
    await using app = await startForBlocks({ block: ['198.51.100.0/24'] });
    const clients = [
      '2001:db8::/64',
      'header:x-api-key=secret',
      'header:user-agent=Bot/1.0 (x)',
      "header:user-agent=*Ann's $bot (1,2)* ",
      'header:user-agent=*Bot%20',
      'jwt:sub=auth0|a%2Ab%2Cü=',
      `jwt:sub=${'a'.repeat(300)}`,
    ];
    await app.run('block', ...clients, '--for', '1h', '--reason', 'a\n\x1b[2J');

    const { stdout } = await app.shell(
      `export SLUICE_ADMIN_TOKEN=${TOKEN}-to-read; sluice block --list`,
    );
    assert.doesNotMatch(stdout, /secret/);
    const listed = stdout.match(/^.*?(?= +20\S+Z +a\ufffd\ufffd\[2J$)/gm) ?? [];
    assert.equal(listed.length, clients.length);

    await app.shell(`sluice unblock ${listed.join(' ')}`);
    assert.equal(
      (await app.shell(`export SLUICE_ADMIN_TOKEN=${TOKEN}-to-block; sluice block --list`)).stdout,
      'client              ends   reason\n' +
        'ip=198.51.100.0/24  never  (in the configuration file)\n',
    );
  });

  it('follows pages of more than 1 MiB, and tolerates a closed pipe', async () => {
    await using app = await startForBlocks();
    const clients = Array.from({ length: 1_001 }, (_, i) => `ip=198.18.${i >> 8}.${i % 256}`);
    // A control character takes six characters in JSON.
    const reason = '\x02'.repeat(200);
    // Most blocks bypass the command, which needs several connections for each client.
    const headers = { authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json' };
    for (const client of clients.slice(100)) {
      const body = JSON.stringify({ reason });
      const url = `${app.adminUrl}/v1/blocked/${client}`;
      await (await fetch(url, { method: 'PUT', headers, body })).text();
    }
    const blocked = await app.shell(
      `sluice block ${clients.slice(0, 100).join(' ')} --reason '${reason}' | head -1`,
    );
    assert.equal(blocked.stderr, '');

    const { stdout } = await app.run('block', '--list');
    assert.deepEqual(stdout.match(/^ip=198\.18\.\S+/gm)?.toSorted(), clients.toSorted());
    assert.equal((await app.shell('sluice block --list | head -1')).stderr, '');
  });
});
