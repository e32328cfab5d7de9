import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { framesOf, isBug, SluiceError, StoreError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { SharingName } from '../../../src/base/vocabulary/sharings.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { Api } from '../../../src/runtime/workers/link.ts';
import { Link } from '../../../src/runtime/workers/link.ts';
import type { SupervisorApi } from '../../../src/runtime/workers/protocol.ts';
import { SupervisorCalls } from '../../../src/runtime/workers/supervisor-calls.ts';
import {
  StrategyServer,
  SupervisorStrategy,
} from '../../../src/runtime/workers/supervisor-strategy.ts';
import { LocalStrategy } from '../../../src/sharing/local/local-strategy.ts';
import type { Check, Decision, Strategy } from '../../../src/sharing/strategy.ts';
import { decideWithoutCounters, NOT_COUNTED, UNAVAILABLE } from '../../../src/sharing/strategy.ts';
import { check, strategyConformance } from '../../support/conformance/strategy.ts';

/** Connects a worker and its supervisor as a pipe does. */
function connect<Remote extends Api>(
  handlers: Remote | Api,
  onNotifyError: (error: unknown) => void = assert.ifError,
): { readonly worker: Link<Remote>; readonly messages: () => number } {
  let messages = 0;
  const pass = (to: () => Pick<Link<Api>, 'receive'>) => (message: object) => {
    messages++;
    const text = JSON.stringify(message);
    setImmediate(() => to().receive(JSON.parse(text)));
  };
  const worker: Link<Remote> = new Link(
    systemClock,
    pass(() => supervisor),
    {},
    assert.ifError,
  );
  const supervisor = new Link(
    systemClock,
    pass(() => worker),
    handlers,
    onNotifyError,
  );
  return { worker, messages: () => messages };
}

function strategyOn(link: Link<SupervisorApi>): SupervisorStrategy {
  const options = { link, clock: systemClock, logger: silentLogger, timeoutMs: 60_000 };
  return new SupervisorStrategy('local', new SupervisorCalls(options));
}

function share(strategy: Strategy): {
  readonly strategy: SupervisorStrategy;
  readonly server: StrategyServer;
} {
  const server = new StrategyServer(new Map<SharingName, Strategy>([['local', strategy]]));
  return { strategy: strategyOn(connect<SupervisorApi>(server.handlers).worker), server };
}

const SLIDING = {
  algorithm: 'sliding-window',
  limit: 5,
  windowMs: 3_600_000,
} as const;

const local = (): LocalStrategy =>
  new LocalStrategy({ clock: systemClock, maxKeys: 10_000, telemetry: silentTelemetry });

strategyConformance('a strategy of the supervisor', async () => ({
  strategy: share(local()).strategy,
}));

describe('a strategy of the supervisor', () => {
  it('passes on that a denial is inexact', async (t) => {
    const counters = local();
    const denial = { allowed: false, remaining: 0, retryAfterMs: 9, resetMs: 9, at: 1 };
    const decisions = [{ ...denial, maxRemaining: 3 }];
    t.mock.method(counters, 'reserve', () => ({ allowed: false, decisions }));

    const received = await share(counters).strategy.reserve([check(SLIDING)]);
    assert.equal(received.decisions[0]?.maxRemaining, 3);
  });

  it('learns which counters clients share', async (t) => {
    const inSupervisor = local();
    const reserve = t.mock.method(inSupervisor, 'reserve');
    const granularities = ['client', 'address', 'team', 'shared', undefined] as const;
    const checks = granularities.map((granularity) => check(SLIDING, { granularity }));

    await share(inSupervisor).strategy.reserve(checks);
    const received = reserve.mock.calls[0]?.arguments[0];
    assert.deepEqual(
      received?.map(({ granularity }) => granularity),
      granularities,
    );
  });

  it('learns the unit of each check', async (t) => {
    const inSupervisor = local();
    const reserve = t.mock.method(inSupervisor, 'reserve');
    const units = ['tokens', undefined];

    await share(inSupervisor).strategy.reserve(units.map((unit) => check(SLIDING, { unit })));
    const received = reserve.mock.calls[0]?.arguments[0];
    assert.deepEqual(
      received?.map(({ unit }) => unit),
      units,
    );
  });

  it('creates no counter for a check that only reads', async () => {
    const counters = local();
    const { strategy } = share(counters);
    await strategy.reserve([check(SLIDING, { cost: 0, onlyReads: true })]);
    assert.equal(counters.size, 0);
  });

  it('returns decisions without the state of the counter', async () => {
    const { decisions } = await share(local()).strategy.reserve([check(SLIDING)]);
    const { resetMs, at } = decisions[0] ?? {};
    const none = { by: undefined, permit: undefined };
    assert.deepEqual(decisions, [
      { allowed: true, remaining: 4, retryAfterMs: 0, resetMs, at, ...none },
    ]);
  });

  it('returns decisions that were made without counters', async (t) => {
    const shared = local();
    t.mock.method(shared, 'reserve', (checks: Check[]) => decideWithoutCounters(checks, undefined));
    const { strategy } = share(shared);
    const checks = (['allow', 'deny'] as const).map((onFailure) => check(SLIDING, { onFailure }));
    assert.deepEqual(await strategy.reserve(checks), {
      allowed: false,
      decisions: [NOT_COUNTED.allow, UNAVAILABLE],
    });
  });

  it('settles with the delivery that the decision of a fallback has named', async (t) => {
    const shared = local();
    const decision = { ...NOT_COUNTED.allow, remaining: 1, by: 'local', delivery: 7 } as const;
    t.mock.method(shared, 'reserve', () => ({ allowed: true, decisions: [decision] }));
    const settled = Promise.withResolvers<Decision>();
    t.mock.method(shared, 'settle', (_: Check, sent: Decision) => settled.resolve(sent));

    const { strategy } = share(shared);
    const [received] = (await strategy.reserve([check(SLIDING)])).decisions;
    assert.ok(received);
    strategy.settle(check(SLIDING), received, 0);
    assert.equal((await settled.promise).delivery, 7);
  });

  it('rejects when the supervisor has ended, so that the limiter decides', async () => {
    const { worker } = connect<SupervisorApi>({});
    worker.close(new Error('exited'));
    await assert.rejects(strategyOn(worker).reserve([check(SLIDING)]), /exited/);
  });

  it('releases the permits of a worker that has exited', async () => {
    const shared = local();
    const [first, second] = [share(shared), share(shared)];
    const c = check({ algorithm: 'concurrency', limit: 2, permitTtlMs: 30_000 });
    const allowed = async (by: Strategy): Promise<boolean> => (await by.reserve([c])).allowed;
    assert.equal(await allowed(first.strategy), true);
    assert.equal(await allowed(second.strategy), true);
    assert.equal(await allowed(second.strategy), false);
    first.server.close();
    assert.equal(await allowed(second.strategy), true);
    assert.equal(await allowed(second.strategy), false);
  });

  it('releases permits that are granted after their worker has exited', async () => {
    const shared = local();
    const reserve = shared.reserve.bind(shared);
    const reply = Promise.withResolvers<void>();
    const remote: Strategy = Object.assign(shared, {
      reserve: (checks: readonly Check[]) => reply.promise.then(() => reserve(checks)),
    });
    const { server } = share(remote);
    const c = check({ algorithm: 'concurrency', limit: 1, permitTtlMs: 30_000 });
    await server.handlers.policy('local', 0, c.policy);
    const pending = server.handlers.reserve('local', [
      [c.counter, 0, 1, false, 'local', null, null],
    ]);
    server.close();
    reply.resolve();
    await pending;
    assert.equal(reserve([c]).allowed, true);
  });
});

describe('a link between processes', () => {
  it('sends all calls of an iteration in one message', async () => {
    const { worker, messages } = connect({ double: (number: number) => number * 2 });
    const results = await Promise.all([1, 2, 3].map((number) => worker.call('double', number)));
    assert.deepEqual(results, [2, 4, 6]);
    assert.equal(messages(), 2);
  });

  it('rejects a call that has no handler', async () => {
    const { worker } = connect<SupervisorApi>({});
    await assert.rejects(worker.call('loaded'), /the call loaded has no handler/);
  });

  it('passes errors on', async () => {
    const fail = (error: Error) => () => Promise.reject(error);
    const { worker } = connect({
      store: fail(new StoreError('SLUICE_STORE_TIMEOUT', 'no reply')),
      listen: fail(new SluiceError('SLUICE_LISTEN', 'in use')),
    });
    await assert.rejects(worker.call('store'), new StoreError('SLUICE_STORE_TIMEOUT', 'no reply'));
    await assert.rejects(worker.call('listen'), new SluiceError('SLUICE_LISTEN', 'in use'));
  });

  it('passes on the stack frames of a bug, and the code of a system error', async () => {
    const bug = new TypeError('unexpected');
    const { worker } = connect({
      bug: () => Promise.reject(bug),
      read: () => readFile('/does-not-exist'),
    });
    const received = await worker.call('bug').catch((error: unknown) => error);
    assert.ok(isBug(received));
    assert.deepEqual(framesOf(received), framesOf(bug));
    await assert.rejects(worker.call('read'), (error) => !isBug(error));
  });

  it('reports the error of a notification in the process that handles it', async () => {
    const bug = new TypeError('unexpected');
    const reported = Promise.withResolvers<unknown>();
    connect({ bug: () => Promise.reject(bug) }, reported.resolve).worker.notify('bug');
    assert.equal(await reported.promise, bug);
  });

  it('ignores messages that arrive after the end of the other process', () => {
    const received: string[] = [];
    const link = new Link(
      systemClock,
      () => {},
      { check: (counter: string) => received.push(counter) },
      assert.ifError,
    );
    const message = { calls: [[1, 'check', 'a']], results: [] };
    link.receive(message);
    link.close(new Error('exited'));
    link.receive(message);
    assert.deepEqual(received, ['a']);
  });

  it('rejects pending and later calls when the other process has exited', async () => {
    const { worker } = connect({ never: () => new Promise(() => {}) });
    const pending = worker.call('never');
    worker.close(new Error('exited'));
    await assert.rejects(pending, /exited/);
    await assert.rejects(worker.call('never'), /exited/);
  });
});
