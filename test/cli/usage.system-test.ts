/** Help, version and usage errors of the command line. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { commandLine } from '../../src/cli/command-line.ts';
import { runInProcess } from '../support/instances/command.ts';
import { runSluice } from '../support/instances/gateway-process.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

const { version } = JSON.parse(
  readFileSync(new URL('../../package.json', import.meta.url), 'utf8'),
) as {
  version: string;
};

/** The one line on stderr. Asserts that there is no other output. */
async function errorLine(
  args: readonly string[],
  code = 2,
  env: Record<string, string> = {},
): Promise<string> {
  const result = await runInProcess(args, {
    env: { SLUICE_REDIS_URL: '', SLUICE_ADMIN_TOKEN: '', ...env },
  });
  assert.equal(result.stdout, '');
  assert.equal(result.code, code, result.stderr);
  const lines = result.stderr.split('\n');
  assert.equal(lines.length, 2, `one line, and no more: ${result.stderr}`);
  assert.equal(lines[1], '');
  assert.doesNotMatch(result.stderr, /\n\s+at /);
  return lines[0] ?? '';
}

describe('sluice --help and --version', () => {
  it('prints its version', async () => {
    assert.deepEqual(await runSluice(['-V']), {
      code: 0,
      stdout: `sluice ${version}\n`,
      stderr: '',
    });
  });

  it('shows examples, of which each has only flags of its command', () => {
    const program = commandLine(version, () => assert.fail('no command is run'));
    for (const command of [program, ...program.commands]) {
      let help = '';
      command.configureOutput({ writeOut: (text) => (help += text) }).outputHelp();
      const examples = [...help.matchAll(/^ {2}sluice (\w+)(.*)$/gm)];
      assert.ok(examples.length > 0, command.name());

      for (const [example, name, rest = ''] of examples) {
        const named = program.commands.find((each) => each.name() === name) ?? assert.fail();
        const subcommand = named.commands.find((each) => rest.startsWith(` ${each.name()}`));
        const { options } = subcommand ?? named;
        const known = options.flatMap(({ short, long }) => [short, long]);
        for (const flag of rest.match(/(?<= )-[\w-]+/g) ?? [])
          assert.ok(known.includes(flag), example);
      }
    }
  });

  it('accepts help as a command, and then runs nothing', async () => {
    assert.deepEqual(await runInProcess(['help']), await runInProcess(['--help']));
    const expected = await runInProcess(['block', '--help']);
    assert.deepEqual(await runInProcess(['help', 'block']), expected);
    assert.deepEqual(await runInProcess(['help', 'block', '192.0.2.1', '--reason']), expected);
  });

  it('lists its commands, and their flags', async () => {
    const { code, stdout, stderr } = await runInProcess(['--help']);
    assert.deepEqual([code, stderr], [0, '']);
    for (const word of ['run', 'check', 'explain', 'schema', 'healthcheck', 'top', 'replay'])
      assert.match(stdout, new RegExp(`^ {2}${word}\\b`, 'm'));
    const run = await runInProcess(['run', '--help']);
    for (const flag of [
      'config',
      'upstream',
      'limit',
      'key',
      'redis',
      'listen',
      'admin',
      'log-level',
    ]) {
      assert.match(run.stdout, new RegExp(`--${flag} <`));
    }
    const explain = await runInProcess(['explain', '-h']);
    for (const flag of ['-c, --config', '-X, --request', '-H, --header', '--client-ip', '--json']) {
      assert.ok(explain.stdout.includes(flag), flag);
    }
  });
});

describe('bin/sluice.cjs, which npm start runs', { concurrency: 2 }, () => {
  const BIN = fileURLToPath(new URL('../../bin/sluice.cjs', import.meta.url));

  it('starts the program', async () => {
    const result = await runSluice(['--version'], { program: [process.execPath, BIN] });
    assert.deepEqual(result, { code: 0, stdout: `sluice ${version}\n`, stderr: '' });
  });

  it('prints one line if Node.js is too old', async () => {
    const old =
      "data:text/javascript,Object.defineProperty(process,'versions',{value:{node:'22.21.0'}})";
    assert.deepEqual(
      await runSluice(['run'], { program: [process.execPath, '--import', old, BIN] }),
      {
        code: 1,
        stdout: '',
        stderr:
          'sluice: Node.js 22.21.0 is too old, 24.0 or later is required ' +
          '(install a newer one, or run npm ci --ignore-scripts=false, which adds one ' +
          'for npm scripts such as npm run sluice -- COMMAND, except on an Intel Mac)\n',
      },
    );
  });
});

describe('sluice with a usage error: one line on stderr and exit code 2', () => {
  const cases: readonly (readonly [args: readonly string[], expected: RegExp])[] = [
    [['chekc', 'sluice.yaml'], /^sluice: unknown command "chekc" \(did you mean "check"\?\)$/],
    [
      ['frobnicate'],
      new RegExp(
        'unknown command "frobnicate" \\(known: run, check, explain, schema, healthcheck, status, ' +
          'top, block, unblock, quota, customer, team, usage, backup, restore, replay, suggest\\)',
      ),
    ],
    [['http://localhost:3000'], /unknown command \(to protect a service, use --upstream\)$/],
    [
      ['run', 'a.yaml', '-c', 'b.yaml'],
      /^sluice: two configuration files: a\.yaml and --config b\.yaml \(give one\)$/,
    ],
    [['--upstrem', 'http://x'], /unknown option '--upstrem' \(Did you mean --upstream\?\)/],
    [['help', 'blok'], /unknown command "blok" \(did you mean "block"/],
    [['block'], /a client is missing/],
    [['block', '192.0.2.1', '--for', '99999999d'], /--for: the duration is too long/],
    [['block', '--list', '192.0.2.1'], /--list takes no clients/],
    [['block', '--list', '--for', '1h'], /'--list' cannot be used with option '--for/],
    [['quota', 'a', '--json', '--reset'], /'--json' cannot be used with option '--reset/],
    [['quota', 'a', '--limit', 'x', '--limit', 'y', '--reset'], /--limit is given twice/],
    [['customer', 'set', 'a', '--plan', 'x', '--plan', 'y'], /--plan is given twice/],
    [['customer', 'set', 'a', '--team', '--plan=pro'], /--team has no value/],
    [['block', '192.0.2.1', '--reason', '--for=1h'], /--reason has no value/],
    [['--trusted-proxis', 'x'], /unknown option '--trusted-proxis'/],
    [['suggest'], /missing required argument 'logs'/],
    [
      ['run', 'config/sluice.yaml', '--listen', '80'],
      /^sluice: --listen: "80" is not a valid address/,
    ],
    [
      ['healthcheck', '--admin', '9088'],
      /^sluice: --admin: the address is invalid \(use host:port/,
    ],
    [['healthcheck', '--admin', '127.0.0.1:0'], /^sluice: --admin: port 0 is not a valid port/],
    [
      ['healthcheck', '--admin', 'a:1', '-c', 'b'],
      /'--admin <address>' cannot be used with option '-c, --config/,
    ],
  ];
  for (const [args, expected] of cases) {
    it(`sluice ${args.join(' ')}`, async () => {
      assert.match(await errorLine(args), expected);
    });
  }
});

describe('sluice run with an invalid value: names the flag', () => {
  it('--limit', async () => {
    assert.match(
      await errorLine(['--upstream', 'http://127.0.0.1:1', '--limit', '100']),
      /--limit: "100" is not a rate/,
    );
  });

  it('--log-level', async () => {
    assert.match(
      await errorLine(['--log-level', 'loud']),
      /--log-level <level>' argument 'loud' is invalid\. Allowed/,
    );
  });

  it('SLUICE_REDIS_URL', async () => {
    const line = await errorLine(['--upstream', 'http://127.0.0.1:1', '--limit', '1/1s'], 2, {
      SLUICE_REDIS_URL: 'redis://user:pa55word@127.0.0.1:99999',
    });
    assert.match(line, /^sluice: SLUICE_REDIS_URL: /);
    assert.doesNotMatch(line, /pa55word/);
  });

  it('--config with another flag', async () => {
    const line = await errorLine([
      '--config',
      'config/sluice.yaml',
      '--trusted-proxies',
      '127.0.0.1',
    ]);
    const expected =
      '--trusted-proxies cannot be combined with a configuration file ' +
      '(set it in config/sluice.yaml)';
    assert.equal(line, `sluice: ${expected}`);
  });
});

describe('sluice run with an invalid file: exit code 1', () => {
  it('that is a directory or has no name', async () => {
    assert.equal(await errorLine(['-c', '/tmp'], 1), '/tmp: cannot be read: it is a directory');
    assert.match(
      await errorLine(['--config', '']),
      /^sluice: the name of the configuration file is empty/,
    );
  });

  it('with an error: prints its position', async () => {
    for (const args of [['run'], ['--config']]) {
      const line = await errorLine([...args, 'test/config/invalid/bad-rate.yaml'], 1);
      assert.match(
        line,
        /^test\/config\/invalid\/bad-rate\.yaml:11:19: "1000 per hour" is not a rate/,
      );
    }
  });

  it('reads sluice.yaml in the working directory by default', async () => {
    const cwd = temporaryFolder('run');
    writeFileSync(join(cwd, 'sluice.yaml'), 'listen: nowhere\n');
    const { code, stderr } = await runSluice(['run'], { cwd });
    assert.equal(code, 1);
    assert.match(stderr, /^sluice\.yaml:1:9: "nowhere" is not a valid address/m);
  });
});

describe('a usage error does not repeat an API key', () => {
  const key = 'sk_secret1';
  const url = 'http://localhost/';

  for (const [args, expected] of [
    [['--admin', '127.0.0.1:9088', 'quota', key], /write the command first, as in: sluice quota/],
    [['--admin', '127.0.0.1:9088', 'qouta', key], /too many arguments/],
    [[key], /unknown command/],
    [['top', key], /too many arguments/],
    [['status', `--token=${key}`], /unknown option/],
    [['quota', 'ACME', '--admin', key], /the address is invalid/],
    [['status', '--admin', `https://oncall:${key}@sluice.test`], /SLUICE_ADMIN_TOKEN/],
    [['status', '--admin', 'http://0177.0.0.1:1'], /not a valid http or https URL/],
    [['quota', 'Bearer', key], /too many arguments \(quote a label or a key that has spaces\)/],
    [['quota', `-${key}`], /unknown option \(write -- before a key that starts with -\)/],
    [['explain', url, '-H', 'x-api-key:', key], /too many arguments \(quote each header/],
    [['explain', url, '-H', 'x-api-key:', `-${key}`], /unknown option/],
  ] as const) {
    it(`sluice ${args.join(' ')}`, async () => {
      const { code, stdout, stderr } = await runInProcess(args);
      assert.equal(code, 2);
      assert.doesNotMatch(stdout + stderr, /secret/);
      assert.match(stderr, expected);
    });
  }
});
