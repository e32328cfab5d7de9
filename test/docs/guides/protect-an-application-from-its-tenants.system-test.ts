/** Runs each step of the guide to tenants. */
import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import type { RequestOptions } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { configOf, GUIDES, readStepsFrom, withTenthOfRates } from '../../support/docs/guide.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

/** Starts a file with a tenth of its rates. Requests for `slow` paths last until `finishAll`. */
async function startSite(file: string) {
  await using stack = new AsyncDisposableStack();
  const inProgress: ServerResponse[] = [];
  let isSlow = true;
  const application = await startUpstream(async (message, response) => {
    const body = await text(message);
    if (isSlow && message.url?.includes('slow')) inProgress.push(response);
    else response.end(body);
  });
  const config = configOf(withTenthOfRates(file), {
    'http://127.0.0.1:3000': application.url,
    // On a busy machine, no wait may end during a test.
    'wait: 5s': 'wait: 200s',
  });
  const app = stack.use(await startInProcess(config));
  stack.use(application);

  const owned = stack.move();
  return {
    inProgress,
    send: async (tenant: string, path: string): Promise<number> =>
      (await request({ port: app.port, path, headers: { 'X-Tenant': tenant } })).status,
    request: (options: Omit<RequestOptions, 'port'>) => request({ port: app.port, ...options }),
    untilSettled: (sent: number): Promise<unknown> =>
      eventually('each request waits or is in progress', async () => {
        const waiting = await metric(app.adminUrl, /^sluice_queue_length/);
        return inProgress.length + waiting === sent;
      }),
    finishAll(): void {
      isSlow = false;
      for (const response of inProgress.splice(0)) response.end();
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

async function assertAllServed(statuses: readonly Promise<number>[]): Promise<void> {
  assert.deepEqual(new Set(await Promise.all(statuses)), new Set([200]));
}

for (const step of readStepsFrom("Limit each tenant's rate", GUIDES.tenants)) {
  describe(`the rate after "${step.title}"`, () => {
    it('applies to each tenant', async () => {
      await using site = await startSite(step.text);

      for (let i = 0; i < 60; i++) assert.equal(await site.send('noisy', '/'), 200);

      assert.equal(await site.send('noisy', '/'), 429);
      assert.equal(await site.send('noisy', '/streams/events'), 429);
      assert.equal(await site.send('quiet', '/'), 200);
    });

    it('lets a long GraphQL query pass unchanged', async () => {
      await using site = await startSite(step.text);
      const headers = { 'X-Tenant': 'quiet', 'Content-Type': 'application/json' };
      const body = JSON.stringify({ query: `{ ${'orders { id } '.repeat(10_000)}}` });

      const reply = await site.request({ method: 'POST', path: '/graphql', headers, body });

      assert.equal(reply.status, 200);
      assert.equal(reply.text(), body);
    });
  });
}

for (const step of readStepsFrom("Limit each tenant's requests in progress", GUIDES.tenants)) {
  describe(`a tenant after "${step.title}"`, () => {
    it('occupies two workers, and does not delay another', async () => {
      await using site = await startSite(step.text);

      const noisy = Array.from({ length: 10 }, () => site.send('noisy', '/slow'));
      await site.untilSettled(10);

      assert.equal(site.inProgress.length, 2);
      assert.equal(await site.send('quiet', '/'), 200);
      site.finishAll();
      await assertAllServed(noisy);
    });

    it('does not wait for its own images and streams', async () => {
      await using site = await startSite(step.text);

      const images = Array.from({ length: 75 }, (_, i) => site.send('a', `/static/slow${i}.png`));
      const streams = Array.from({ length: 10 }, () => site.send('a', '/streams/slow'));
      await site.untilSettled(85);

      assert.equal(site.inProgress.length, 85);
      assert.equal(await site.send('a', '/'), 200);
      site.finishAll();
      await assertAllServed([...images, ...streams]);
    });
  });
}

for (const step of readStepsFrom('Share the application fairly', GUIDES.tenants)) {
  describe(`all tenants after "${step.title}"`, () => {
    it('leave room for a quiet one', async () => {
      await using site = await startSite(step.text);
      const noisyTenants = ['a', 'b', 'c', 'd'];
      for (const tenant of [...noisyTenants, 'quiet']) await site.send(tenant, '/');

      const noisy = noisyTenants.flatMap((tenant) =>
        Array.from({ length: 4 }, () => site.send(tenant, '/slow')),
      );
      await site.untilSettled(16);
      assert.ok(site.inProgress.length < 8, `${site.inProgress.length} in progress`);

      assert.equal(await site.send('quiet', '/'), 200);
      site.finishAll();
      await assertAllServed(noisy);
    });
  });
}
