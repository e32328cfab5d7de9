/** What a client only announces costs others nothing. */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { describe, it } from 'node:test';
import type { LimitConfig } from '../../../src/config/config.ts';
import type { Charges } from '../../../src/limiter/deciding/request-decision.ts';
import type { LimitedRequest } from '../../../src/request/limited-request.ts';
import { bench, facts, limit, post } from '../../support/instances/limiter.ts';

const QUOTA = 5_000;
const BUDGET = 1_000_000;
const ANNOUNCED = 900_000;
const TOKENS = {
  request: 0,
  llmTokens: { input: 1, cachedInput: 1, output: 1, maxOutput: 4_096 },
};
const BYTES = { request: 'bytes' } as const;
const HEADERS = { 'x-api-key': 'member', 'x-org': 'organization' };

const perMinute = (count: number) => [{ count, windowMs: 60_000 }];
const byHeader = (name: string): LimitConfig['key'] => [[{ kind: 'header', name }]];

/** A budget that all share, followed by the quota of a client. Each has a store of its own. */
function start(ownExtra: Partial<LimitConfig> = {}, sharedExtra: Partial<LimitConfig> = {}) {
  const own = limit({ name: 'own', key: byHeader('x-api-key'), rates: perMinute(QUOTA) });
  const shared = limit({ name: 'shared', key: [[{ kind: 'global' }]], rates: perMinute(BUDGET) });
  const { set, local, redis } = bench([
    { ...shared, cost: TOKENS, sharing: 'local', ...sharedExtra },
    { ...own, cost: TOKENS, sharing: 'redis', ...ownExtra },
  ]);

  const send = async (request: LimitedRequest): Promise<Charges> => {
    const { response, charges } = await set.decide(request);
    assert.ok(response === undefined && charges !== undefined);
    return charges;
  };
  const call = (body: object) => send({ ...post(set, body), header: upload(0).header });
  return { send, call, shared: local, own: redis };
}

/** A request whose body limits cannot read, and of which `arrived` bytes have arrived. */
function upload(arrived: number): LimitedRequest {
  const request = facts({ method: 'POST', path: '/v1/chat/completions', headers: HEADERS });
  const incompleteBodyBytes = arrived < ANNOUNCED ? arrived : undefined;
  return { ...request, bodyBytes: ANNOUNCED, incompleteBodyBytes };
}

describe('a body that never arrives completely', () => {
  it('is reserved only by the limit of its sender, and gets no estimate of tokens', async () => {
    const { send, shared, own } = start();
    const charges = await send(upload(10));
    assert.equal(own.total, QUOTA);
    assert.equal(shared.total, 1_010);

    charges.settle(true);
    assert.deepEqual([own.total, shared.total], [0, 0]);
  });

  it('is not charged the reservation of `reserve: max`', async () => {
    const { send, shared } = start({}, { reserve: 'max' });
    const charges = await send({ ...upload(10), path: '/v1/rerank' });
    assert.equal(shared.total, QUOTA);

    charges.settle(true);
    assert.equal(shared.total, 0);
  });

  it('is estimated by what has arrived, if the server has responded', async () => {
    const { send, shared, own } = start();
    const { meter } = await send(upload(10));
    meter?.begin(200, []);
    meter?.end();

    assert.deepEqual([own.total, shared.total], [10, 10]);
  });

  it('is charged the bytes that have arrived, and fixed costs', async () => {
    const { send, shared, own } = start(
      { cost: { request: 3, response: 'bytes' } },
      { cost: BYTES },
    );
    const charges = await send(upload(7_000));
    assert.equal(shared.total, QUOTA);

    charges.settle(true);
    assert.deepEqual([own.total, shared.total], [3, 7_000]);
  });
});

describe('an aborted call under a shared limit with `reserve: max`', () => {
  const abort = async (own: Partial<LimitConfig>, shared: Partial<LimitConfig> = {}) => {
    const limits = start(own, { reserve: 'max', ...shared });
    (await limits.call({ max_tokens: 4_000 })).settle(true);
    return { own: limits.own.total, shared: limits.shared.total };
  };

  for (const reserve of ['auto', 0, 'max'] as const) {
    it(`costs others what it costs a sender with \`reserve: ${reserve}\``, async () => {
      const { own, shared } = await abort({ reserve });
      assert.equal(shared, own);
      assert.equal(own >= 4_000, reserve === 'max');
    });
  }

  it('costs an organization what it costs the member', async () => {
    const { own, shared } = await abort({}, { key: byHeader('x-org') });
    assert.equal(shared, own);
  });

  it('costs a member the reservation, whatever its organization reserves', async () => {
    const { own } = await abort({ reserve: 'max' }, { key: byHeader('x-org'), reserve: 'auto' });
    assert.ok(own >= 4_000);
  });
});

describe('the capacity of the own limit', () => {
  it('caps an estimated charge to a shared limit', async () => {
    const { send, shared, own } = start();
    (await send(upload(ANNOUNCED))).settle(true);

    assert.equal(shared.total, QUOTA);
    assert.ok(own.total >= ANNOUNCED);
  });

  it('caps the reservation of a long stream, but not its reported usage', async () => {
    const { call, shared } = start();
    const { meter } = await call({ stream: true });
    const event = (data: object) => `data: ${JSON.stringify(data)}\n\n`;
    meter?.begin(200, ['Content-Type', 'text/event-stream']);
    meter?.data(Buffer.from(event({ choices: [{ delta: { content: 'word' } }] }).repeat(6_000)));
    assert.equal(shared.total, QUOTA);

    const usage = { prompt_tokens: 1, completion_tokens: 6_000, total_tokens: 6_001 };
    meter?.data(Buffer.from(event({ choices: [], usage })));
    meter?.end();
    assert.equal(shared.total, 6_001);
  });

  it('caps the limit of an organization', async () => {
    const { send, shared } = start({}, { key: byHeader('x-org') });
    await send(upload(0));

    assert.equal(shared.total, QUOTA);
  });

  const uncapped: Record<string, Partial<LimitConfig>> = {
    'is in shadow mode': { mode: 'shadow' },
    'counts another unit': { cost: BYTES },
    'is shared too': { key: [[{ kind: 'path' }]] },
  };
  for (const [reason, extra] of Object.entries(uncapped)) {
    it(`caps nothing if the limit ${reason}`, async () => {
      const { send, shared } = start(extra);
      await send(upload(ANNOUNCED));

      assert.ok(shared.total >= ANNOUNCED);
    });
  }

  it('does not cap another limit of the same key', async () => {
    const { send, shared: longerQuota } = start({}, { key: byHeader('x-api-key') });
    await send(upload(0));

    assert.ok(longerQuota.total >= ANNOUNCED);
  });
});
