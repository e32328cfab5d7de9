/** The commands that support runs work with the scopes `read` and `quotas`, also with workers. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { request } from '../support/clients/http.ts';
import { runInProcess } from '../support/instances/command.ts';
import { startAsChildProcess } from '../support/instances/gateway-process.ts';
import { startRedis } from '../support/servers/redis.ts';
import { MID_MONTH } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE } from '../support/time/patience.ts';

const ROOT = 'the-token-with-all-scopes';
const SUPPORT = 'the-token-of-the-support';

it('support resets, overrides and adjusts a quota, and learns what needs more', async () => {
  await using redis = await startRedis();
  await using gateway = await startAsChildProcess({
    config: {
      workers: 2,
      admin: {
        listen: '127.0.0.1:0',
        token: ROOT,
        tokens: { support: { token: SUPPORT, may: ['read', 'quotas'] } },
      },
      redis: { url: redis.url, timeout: PATIENCE },
      customers: 'header:x-api-key',
      routes: [{ respond: {}, requireCustomer: true, limits: ['monthly'] }],
      limits: {
        monthly: {
          key: 'customer:team',
          rate: '2/1mo',
          calendar: MID_MONTH,
          plans: { suspended: { deny: true } },
        },
      },
    },
  });
  const run = (token: string, command: string, input = '') =>
    runInProcess([...command.split(' '), '--admin', `127.0.0.1:${gateway.adminPort}`], {
      env: { SLUICE_ADMIN_TOKEN: token },
      input,
    });
  const support = (command: string) => run(SUPPORT, `${command} --limit monthly`);
  const waitForStatus = (status: number) =>
    eventually(`the customer gets a ${status}`, async () => {
      const reply = await request({ port: gateway.port, headers: { 'x-api-key': 'abc' } });
      return reply.status === status;
    });

  await run(ROOT, 'customer add --team acme', 'abc\n');
  await waitForStatus(429);

  const reset = 'quota acme --reset';
  const raise = 'quota acme --rate 5/1mo --for 1d';
  const credit = 'usage adjust acme --units -1 --reason outage --id';
  for (const command of [reset, `${credit} ticket-1`, raise]) {
    // The units of the requests reach the usage a moment later, and a credit needs them.
    await eventually(`${command} succeeds`, async () => (await support(command)).code === 0);
    await waitForStatus(200);
    await waitForStatus(429);
  }
  assert.match((await support('quota acme --remove-override')).stdout, /removed the override/);

  await run(ROOT, 'team set acme --plan suspended');
  for (const command of [reset, raise, `${credit} ticket-2`, 'usage acknowledge']) {
    const { code, stderr } = await support(command);
    assert.equal(code, 1, `${command}: ${stderr}`);
    assert.match(stderr, /the token support lacks the scope "all"/, command);
  }
});
