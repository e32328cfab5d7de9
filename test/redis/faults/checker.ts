/** Plays the rounds of a schedule, and checks the gateways by their responses, logs and sockets. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../../support/time/eventually.ts';
import type { ClientOptions } from './client.ts';
import { QuotaClient } from './client.ts';
import type { FaultInjector } from './fault-injector.ts';
import type { HostedInstance } from './instance.ts';
import { QUOTA } from './instance.ts';
import { Loop } from './loop.ts';
import type { ScheduleStep } from './schedule.ts';
import type { Store } from './store.ts';
import type { Watcher } from './watcher.ts';
import { MAX_LAG_MS } from './watcher.ts';

/** The faults stay in effect for at least this long, so that failovers can happen. */
const HOLD_MS = 9_000;
/** The time for replicas to copy the first requests, and for gateways to finish a recovery. */
const SETTLE_MS = 2_000;
const BUSY_INTERVAL_MS = 600;
const CLIENTS_OF_EACH_KIND = 3;
const MAX_LOG_LINES_PER_SECOND = 2;
const BUG = /internal error|"stack"|Warning:/;

export interface CheckerOptions {
  readonly store: Store;
  readonly injector: FaultInjector;
  readonly watchers: readonly Watcher[];
  /** The number of hash slots that each watcher probes. */
  readonly probedSlots: number;
  /** Aborted with the first violation that a watcher or a request finds in the background. */
  readonly violation: AbortSignal;
  readonly log: (line: string) => void;
}

export class RedisChecker {
  readonly #options: CheckerOptions;
  readonly #instances: readonly HostedInstance[];
  #clientCount = 0;

  constructor(options: CheckerOptions) {
    this.#options = options;
    this.#instances = options.watchers.map(({ instance }) => instance);
  }

  /** Injects faults while clients are halfway through their quota. Rejects at a violation. */
  async playRound(steps: readonly ScheduleStep[]): Promise<void> {
    const { store, watchers, violation, log } = this.#options;
    const rolesBefore = store.roles;
    const startedAt = performance.now();
    for (const instance of this.#instances) instance.log.length = 0;
    for (const watcher of watchers) watcher.longestLagMs = 0;

    await this.#untilGatewaysWork();
    const clients = this.#createClients();
    await Promise.all(clients.map((client) => client.send(QUOTA / 2)));
    await sleep(SETTLE_MS);

    await this.#injectAndRepair(steps, clients);

    const hasFailedOver = [...rolesBefore].some(([role, was]) => store.roles.get(role) !== was);
    await this.#checkCounts(clients, steps, hasFailedOver);
    this.#checkLogs((performance.now() - startedAt) / 1_000);
    violation.throwIfAborted();

    const lagMs = Math.round(Math.max(...watchers.map(({ longestLagMs }) => longestLagMs)));
    const mostAllowed = Math.max(...clients.map(({ allowed }) => allowed));
    log(`passed: the longest lag was ${lagMs} ms, and the highest count ${mostAllowed}`);
  }

  async #injectAndRepair(
    steps: readonly ScheduleStep[],
    clients: readonly QuotaClient[],
  ): Promise<void> {
    const { injector, log } = this.#options;
    await using traffic = new AsyncDisposableStack();
    for (const client of clients.filter(({ options }) => options.activity === 'busy')) {
      traffic.use(new Loop(BUSY_INTERVAL_MS, () => client.send(1)));
    }

    for (const step of steps) {
      log(JSON.stringify(step));
      await injector.inject(step);
    }
    await sleep(HOLD_MS);
    await this.#checkLiveness();
    await this.#checkAgreement();

    log('the repair begins');
    await injector.repair();
    log('Redis is healthy');
    await this.#untilGatewaysWork();
    await this.#checkAgreement();
  }

  #createClients(): QuotaClient[] {
    const kinds = [
      { limit: 'deny', activity: 'busy' },
      { limit: 'deny', activity: 'resting' },
      { limit: 'local', activity: 'busy' },
      { limit: 'local', activity: 'resting' },
    ] as const;
    return kinds.flatMap((kind) =>
      Array.from({ length: CLIENTS_OF_EACH_KIND }, () => this.#createClient(this.#instances, kind)),
    );
  }

  #createClient(
    instances: readonly HostedInstance[],
    kind: Omit<ClientOptions, 'key'>,
  ): QuotaClient {
    return new QuotaClient(instances, { ...kind, key: `client-${this.#clientCount++}` });
  }

  /** Waits until a condition holds for each watcher, or until one of them reports a violation. */
  async #untilAll(condition: string, holds: (watcher: Watcher) => boolean): Promise<void> {
    const { watchers, violation } = this.#options;
    await eventually(condition, () => watchers.every(holds), { every: 200, signal: violation });
  }

  async #untilGatewaysWork(): Promise<void> {
    const since = performance.now();
    await this.#untilAll('Redis decides for all gateways', ({ workedAt }) => workedAt > since);
  }

  /** Keeps the faults in effect until each gateway has caught up, or is behind for too long. */
  async #checkLiveness(): Promise<void> {
    const since = performance.now();
    await this.#untilAll('no gateway is behind', ({ keptUpAt }) => keptUpAt > since);
  }

  /** If fresh clients on their hosts write to the same servers, gateways must share counters. */
  async #checkAgreement(): Promise<void> {
    const { probedSlots, violation } = this.#options;
    const shareCounters = async (): Promise<boolean> => {
      const instances = await this.#instancesThatMustAgree();
      if (instances.length < 2) return true;

      const clients = Array.from({ length: probedSlots }, () =>
        this.#createClient(instances, { limit: 'deny', activity: 'busy' }),
      );
      await Promise.all(clients.map((client) => client.send(QUOTA + instances.length)));
      return clients.every(({ allowed }) => allowed <= QUOTA);
    };

    await eventually('agreement: the gateways count on the same servers', shareCounters, {
      within: MAX_LAG_MS,
      every: SETTLE_MS,
      signal: violation,
    });
  }

  /** Returns the gateways that work, or none if Redis itself has two primaries for a slot. */
  async #instancesThatMustAgree(): Promise<HostedInstance[]> {
    const { watchers, probedSlots } = this.#options;
    const working = watchers.filter(
      ({ instance, workedAt, keptUpAt }) => instance.getsTraffic && workedAt === keptUpAt,
    );

    const instances: HostedInstance[] = [];
    const destinations = new Set<string>();
    for (const watcher of working) {
      const results = await watcher.writeAsFreshClient();
      if (results.some(({ size }) => size === probedSlots)) instances.push(watcher.instance);
      for (const [slot, host] of results.flatMap((writes) => [...writes])) {
        destinations.add(`${slot} on ${host.name}`);
      }
    }
    return destinations.size === probedSlots ? instances : [];
  }

  async #checkCounts(
    clients: readonly QuotaClient[],
    steps: readonly ScheduleStep[],
    hasFailedOver: boolean,
  ): Promise<void> {
    await sleep(SETTLE_MS);
    await this.#untilGatewaysWork();
    await Promise.all(clients.map((client) => client.useUpQuota()));

    const violations = clients.flatMap((each) => each.findViolation(steps, hasFailedOver) ?? []);
    assert.ok(violations.length === 0, `safety: ${violations.join('; ')}`);
  }

  #checkLogs(seconds: number): void {
    for (const instance of this.#instances) {
      const { role, log } = instance;
      const bug = [...log, instance.errorOutput()].find((text) => BUG.test(text));
      assert.ok(bug === undefined, `crash: ${role} has logged ${bug}`);
      assert.ok(
        log.length <= MAX_LOG_LINES_PER_SECOND * seconds,
        `resources: ${role} has logged ${log.length} lines in ${Math.round(seconds)} s`,
      );
    }
  }
}
