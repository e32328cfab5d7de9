/** Each setting and file that holds a secret reads it by the same rules. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the notation of files
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { ErrorLog, silentLogger } from '../../../src/base/logger.ts';
import type { Config } from '../../../src/config/config.ts';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { PasswordFile } from '../../../src/redis/connections/password-file.ts';
import { SMALL } from '../../support/inputs/config-fixtures.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

const SECRET = 'a-secret-of-enough-characters';
const PLACEHOLDERS = [
  '$SLUICE_ADMIN_TOKEN',
  '$(SLUICE_ADMIN_TOKEN)',
  '${SLUICE_ADMIN_TOKEN}',
  '{$SLUICE_ADMIN_TOKEN}',
  '{env.SLUICE_ADMIN_TOKEN}',
  '%SLUICE_ADMIN_TOKEN%',
  '__SLUICE_ADMIN_TOKEN__',
  '{{.Values.adminToken}}',
  '<your-admin-token>',
];
const WITH_SPACES = ['$(cat /run/secrets/token)', '${{ secrets.TOKEN }}', '<your token>'];
const RANDOM = [
  '$K7fQ2xVb9LmZ4tRw8',
  '%k7fQ2xVb9LmZ4tRw8%',
  '<7fQ2x!Vb9LmZ4tRw8>',
  '{k7fQ2xVb9LmZ4tRw8}',
  'k7$(Q2x)Vb9${L}mZ4tRw8',
  `literal:${SECRET}`,
];

/** Returns the secret that Sluice uses for a text, or throws its error. */
type Entrance = (text: string) => string | undefined;

function load(setting: string, env: Record<string, string>): Config {
  const result = loadConfig(`${setting}\n${SMALL}`, 'f', env);
  if ('errors' in result) throw new Error(result.errors.map(formatConfigError).join('\n'));
  return result.config;
}

function inSetting(setting: string, secretOf: (config: Config) => string | undefined): Entrance {
  return (text) => secretOf(load(setting, { S: text }));
}

function readPasswordFile(content: string | Buffer): string {
  const path = join(temporaryFolder('password'), 'password');
  writeFileSync(path, content);
  const errors = new ErrorLog(systemClock, silentLogger, () => {});
  const options = { clock: systemClock, logger: silentLogger, errors, onChange() {} };
  const file = new PasswordFile(path, options);
  const result = file.read();
  file.close();
  if ('error' in result) throw new Error(result.error);
  return result.password;
}

const ENTRANCES: Readonly<Record<string, Entrance>> = {
  'admin.token': inSetting('admin: { token: ${S} }', ({ admin }) => admin.token),
  'forwardAuth.token': inSetting(
    'forwardAuth: { token: ${S} }',
    ({ forwardAuth }) => forwardAuth?.tokens?.[0],
  ),
  'peers.secret': inSetting(
    'peers: { listen: 127.0.0.1:7946, discovery: { hosts: [a:7946] }, secret: ${S} }',
    ({ peers }) => peers?.secrets?.[0],
  ),
  'redis.password': inSetting(
    'redis: { url: redis://a, password: ${S} }',
    ({ redis }) => redis?.password,
  ),
  'redis.passwordFile': readPasswordFile,
};

for (const [name, read] of Object.entries(ENTRANCES)) {
  describe(name, () => {
    it('refuses a placeholder, and does not quote it', () => {
      for (const text of [...PLACEHOLDERS, ...WITH_SPACES, '$TOKEN\n']) {
        assert.throws(
          () => read(text),
          ({ message }: Error) =>
            /is a placeholder.*put literal: in front/.test(message) && !message.includes(text),
          text,
        );
      }
    });

    it('keeps the bytes of a placeholder that is marked as literal', () => {
      for (const text of PLACEHOLDERS) assert.equal(read(`literal:${text}`), text);
    });

    it('accepts a random secret with the same characters', () => {
      for (const text of RANDOM) assert.equal(read(text), text);
    });

    it('drops line breaks at the end', () => {
      for (const end of ['\n', '\r\n', '\n\n']) assert.equal(read(SECRET + end), SECRET);
    });
  });
}

it('a password keeps its spaces', () => {
  assert.equal(ENTRANCES['redis.password']?.(' a b \n'), ' a b ');
  assert.equal(readPasswordFile(' a b \n'), ' a b ');
});

it('the password in a Redis URL follows the same rules, with percent-encoding as its escape', () => {
  const read = inSetting('redis: { url: "redis://:${S}@a" }', ({ redis }) => redis?.password);
  assert.equal(read(`${SECRET}\r\n`), SECRET);
  assert.throws(() => read('$(PASSWORD)'), /is a placeholder.*percent-encode/);
  assert.equal(read('%24(PASSWORD)'), '$(PASSWORD)');
});

it('a password file must be UTF-8 of at most 64 KiB, and may have a byte order mark', () => {
  assert.equal(readPasswordFile('\ufeffpäss\r\n'), 'päss');
  assert.throws(() => readPasswordFile(Buffer.from('päss', 'latin1')), /save it as UTF-8/);
  assert.throws(() => readPasswordFile(Buffer.from('\ufeffpass', 'utf16le')), /save it as UTF-8/);
  assert.throws(() => readPasswordFile('a'.repeat(64 * 1024 + 1)), /larger than 64KiB/);
});

it('a header may look like a placeholder, and a body keeps its line break', () => {
  const respond = 'respond: { body: ${BODY} }, responseHeaders: { set: { x-hint: "<token>" } }';
  const result = loadConfig(`routes: [{ ${respond} }]`, 'f', { BODY: 'ok\n' });
  assert.ok('config' in result, JSON.stringify(result));
  assert.equal(result.config.routes[0]?.respond?.body, 'ok\n');
});
