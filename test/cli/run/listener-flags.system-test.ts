/** `--listen` and `--admin` together with a configuration file. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import type { ListenerFlags } from '../../../src/config/load-config.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { request } from '../../support/clients/http.ts';
import { SMALL } from '../../support/inputs/config-fixtures.ts';
import { logLines } from '../../support/instances/app.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { eventually } from '../../support/time/eventually.ts';

const FREE_PORTS = ['--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'];

describe('sluice run FILE --listen --admin', { concurrency: 2 }, () => {
  for (const workers of [1, 2]) {
    it(`overrides the file, also after a reload, with workers: ${workers}`, async () => {
      // Without the flags, this file is invalid: it has an unset variable, and no admin token.
      const fileWith = (status: number) => ({
        listen: `192.0.2.1:\${UNSET_PORT}`,
        admin: { listen: '192.0.2.1:9088' },
        workers,
        routes: [{ respond: { status } }],
      });
      await using gateway = await startAsChildProcess({ config: fileWith(200), args: FREE_PORTS });
      assert.equal((await request({ port: gateway.port })).status, 200);
      assert.equal((await request({ port: gateway.adminPort, path: '/readyz' })).status, 200);

      assert.ok(gateway.configFile);
      writeFileSync(gateway.configFile, JSON.stringify(fileWith(202)));
      const reload = () => logLines(gateway).find(({ msg }) => msg === 'reloaded');
      await eventually('the file is reloaded', () => reload() !== undefined);
      assert.doesNotMatch(String(reload()?.['changes']), /listen/);
      assert.equal((await request({ port: gateway.port })).status, 202);
    });
  }
});

describe('the addresses of flags pass the checks of a file', () => {
  const everywhere = { host: '0.0.0.0', port: 9088 };
  const errorsOf = (text: string, flags: ListenerFlags): string => {
    const result = loadConfig(text, 'sluice.yaml', {}, flags);
    return 'errors' in result ? result.errors.map(formatConfigError).join('\n') : '';
  };

  it('--admin needs the token of the file to listen on all interfaces', () => {
    assert.match(errorsOf(SMALL, { admin: everywhere }), /^--admin: .* has no token/);
    const withToken = `admin: { token: a-token-long-enough }\n${SMALL}`;
    assert.equal(errorsOf(withToken, { admin: everywhere }), '');
  });

  it('a flag cannot take the port of another listener', () => {
    assert.match(errorsOf(SMALL, { listen: everywhere }), /^--listen: .* both use port 9088/);
    const admin = { host: '127.0.0.1', port: 8080 };
    assert.match(errorsOf(SMALL, { admin }), /^--admin: .* both use port 8080/);
  });
});
