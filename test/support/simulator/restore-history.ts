/**
 * Plays random histories of usage, failures, backups and restores on two servers of Redis, and
 * checks after each event that neither server has more units than were used.
 *
 * Most requests have a key of their own, so that lost units cannot hide a unit that counts twice.
 */

import type { BackupEntry } from '../../../src/accounts/backup/backup-entries.ts';
import { BACKUP_VERSION } from '../../../src/accounts/backup/backup-format.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { StoreError } from '../../../src/base/errors.ts';
import { pagesOf } from '../../../src/base/pages.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { UsageBackup } from '../../../src/extensions/usage/usage-backup.ts';
import { ProblemError } from '../../../src/http/problems/problem-error.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { itemsOf, usageOptions } from '../stand-ins/stored-usage.ts';
import { KEYS, runnerOf } from '../stand-ins/watermarked-redis.ts';
import { diceOf } from './draw-history.ts';
import { InstanceClock } from './instance-clock.ts';
import { RedisLink } from './redis-link.ts';
import type { RedisNode } from './redis-node.ts';
import { World } from './world.ts';

/** What a history has shown. */
export interface PlayedRestores {
  /** One sentence for each number that was too high, or each unexpected error. */
  readonly violations: readonly string[];
  /** The number of restores that have finished. */
  readonly restores: number;
}

interface Process {
  readonly clock: InstanceClock;
  readonly link: RedisLink;
  readonly usage: RedisUsage;
  readonly part: UsageBackup;
}

interface Backup {
  readonly createdAt: number;
  readonly entries: readonly BackupEntry[];
}

const EPOCH = 1_700_000_000_000;
const EVENTS = 30;
const DELAYS = { minMs: 0.1, maxMs: 20, slowShare: 0.05, slowMs: 400 };
const SKEWS_MS = [0, 0, 0, -3_000, 3_000, -3_600_000, 3_600_000];
const DURATIONS_MS = [300, 3_000, 15_000, 40_000];
const TERMS = { limit: 'monthly', day: '2023-11-14', plan: 'pro', quota: undefined };
const READ_SET = {
  ...loadScript('usage_scores'),
  sha: 'read-set',
  source: "return redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')",
};

/** Plays the history of a seed. */
export function playRestores(seed: number): Promise<PlayedRestores> {
  // The world runs the callbacks of promises itself, which is impossible inside such a callback.
  return new Promise((resolve) => {
    systemClock.endOfIteration(() => resolve(new RestoreHistory(seed).play()));
  });
}

class RestoreHistory {
  readonly #dice: ReturnType<typeof diceOf>;
  readonly #world: World;
  readonly #period: string;
  readonly #processes: Process[];
  readonly #backups: Backup[] = [];
  /** The true units of each key. */
  readonly #used = new Map<string, number>();
  /** The server to which new processes connect. */
  #node: RedisNode;
  /** The simulated Redis cannot undo writes from before a deletion. */
  #deletedAt = 0;
  /** Processes repeat their batches into a breakdown that has outlived its total. */
  #hasEvictedTotals = false;
  #started = 0;
  #restores = 0;

  constructor(seed: number) {
    this.#dice = diceOf(seed);
    const { pick } = this.#dice;
    this.#world = new World({ seed, nodes: 2, delays: DELAYS, epoch: EPOCH });
    this.#node = pick(this.#world.nodes);
    this.#period = `monthly:1699000000-${EPOCH / 1_000 + pick([60, 1_000_000, 1_000_000])}`;
    this.#processes = Array.from({ length: pick([1, 1, 2, 3]) }, () => this.#start());
  }

  play(): PlayedRestores {
    const { between, pick } = this.#dice;
    const { clock, problems } = this.#world;
    const weighted = this.#events().flatMap(([weight, event]) => Array(weight).fill(event));
    for (let left = EVENTS; left >= 0 && problems.size === 0; left--) {
      for (let requests = between(1, 2); requests > 0; requests--) this.#request();
      pick<(process: Process) => void>(weighted)(pick(this.#processes));
      const pauseMs = left === 0 ? 60_000 : pick([100, 1_000, 4_000, 8_000]);
      this.#world.run(clock.monotonic() + pauseMs);
      for (const node of this.#world.nodes) this.#check(node);
    }
    return { violations: [...problems], restores: this.#restores };
  }

  /** Returns what can happen to a process or its server, with the relative frequency. */
  #events(): [number, (process: Process) => void][] {
    const { chance, pick } = this.#dice;
    const later = (fn: () => void) => this.#world.clock.after(pick(DURATIONS_MS), fn);
    const cutOff = ({ link }: Process): void => {
      link.cut();
      later(() => link.heal());
    };
    const move = (): void => {
      this.#node = pick(this.#world.nodes);
      for (const process of [...this.#processes]) this.#replace(process);
    };
    const failures: [number, (process: Process) => void][] = [
      [3, (process) => this.#replace(process)],
      [3, cutOff],
      [1, ({ link }) => later(link.holdUpCalls())],
      [3, () => this.#delete('')],
      [1, () => this.#delete(pick([':usage:', ':usage-models:', ':usage-breakdown:']))],
      [3, () => this.#rollBack()],
      [1, move],
    ];
    // With all failures in each history, the target would rarely be separate from a backup.
    return [
      [4, (process) => this.#tolerate(this.#backUp(process))],
      [5, (process) => this.#tolerate(this.#restore(process))],
      ...failures.filter(() => chance(0.5)),
    ];
  }

  #start(): Process {
    const { pick } = this.#dice;
    const world = this.#world;
    this.#started += 1;
    const instance = `p${this.#started}`;
    const clock = new InstanceClock({ base: world.clock, skewMs: pick(SKEWS_MS) });
    const node = this.#node;
    const link = new RedisLink({ world, clock, node, instance, timeoutMs: 250, onAttempt() {} });
    link.connect();

    const runner = runnerOf((script, keys, args) => link.run(script, keys, args));
    const options = usageOptions({ clock, runner }, instance);
    const usage = new RedisUsage(options, pick([2, 4, 1_000]));
    usage.start();
    return { clock, link, usage, part: new UsageBackup(usage, options) };
  }

  #replace(process: Process): void {
    process.clock.kill();
    process.link.close();
    this.#processes[this.#processes.indexOf(process)] = this.#start();
  }

  #request(): void {
    const { chance, pick } = this.#dice;
    const key = chance(0.3) ? 'shared' : `key-${this.#used.size}`;
    this.#used.set(key, (this.#used.get(key) ?? 0) + 1);
    const counts = { units: 1, estimatedUnits: 1, estimatedRequests: 1 };
    const usage = { key, model: 'large', customer: `of-${key}`, terms: TERMS, ...counts };
    pick(this.#processes).usage.add(this.#period, usage);
  }

  #delete(part: string): void {
    this.#node.data.delete(part);
    this.#hasEvictedTotals ||= part === ':usage:';
    this.#deletedAt = this.#node.now + 1;
  }

  #rollBack(): void {
    const node = this.#node;
    node.crash();
    node.data.undoSince(Math.max(this.#deletedAt, node.now - this.#dice.pick(DURATIONS_MS)));
    node.restart();
  }

  /** Like `GET /v1/backup`. */
  async #backUp({ clock, part }: Process): Promise<void> {
    const createdAt = clock.now();
    const entries = await itemsOf(part.save(createdAt));
    if (!(await part.hasLostDataSince(createdAt))) this.#backups.push({ createdAt, entries });
  }

  /** Like `sluice restore`, but slowly, and without stopping at a loss that it could notice. */
  async #restore({ clock, part }: Process): Promise<void> {
    const { between, chance, pick } = this.#dice;
    if (this.#backups.length === 0) return;

    const { createdAt, entries } = pick(this.#backups.slice(-3));
    const restore = { version: BACKUP_VERSION, createdAt, trafficStopped: false };
    const isEarly = ({ kind }: BackupEntry) => kind === 'countedSince' || kind === 'batches';
    const inOrder = [...entries.filter(isEarly), ...entries.filter((entry) => !isEarly(entry))];
    for (const page of pagesOf(inOrder, pick([2, 10, 1_000]))) {
      await part.restore(page, restore);
      if (chance(0.02)) this.#delete('');
      await new Promise<void>((resolve) => clock.after(between(0, 200), resolve));
    }
    await part.finish(restore);
    this.#restores += 1;
  }

  /** A backup or a restore may fail, but only because of Redis. */
  #tolerate(work: Promise<void>): void {
    work.catch((error: unknown) => {
      const isExpected = error instanceof StoreError || error instanceof ProblemError;
      if (!isExpected) this.#world.problems.add(`unexpected ${error}`);
    });
  }

  #check({ name, data }: RedisNode): void {
    const period = this.#period;
    const scoresIn = (set: string): Map<string, number> => {
      const pairs = pagesOf(data.run(READ_SET, [set], []) as string[], 2);
      return new Map(pairs.map(([member, score]) => [String(member), Number(score)]));
    };
    const units = scoresIn(KEYS.usage(period));
    const estimates = scoresIn(KEYS.usageEstimates(period));
    const models = scoresIn(KEYS.usageModels(period));

    for (const [key, used] of this.#used) {
      const stored = {
        units: units.get(key),
        'estimated units': estimates.get(`estimatedUnits ${key}`),
        'units of its model': models.get(`units ${key} large`),
      };
      for (const [what, count = 0] of Object.entries(stored)) {
        if (count <= used) continue;
        this.#world.problems.add(`${key} has ${count} ${what} in ${name}, but has used ${used}`);
      }

      const ofDay = scoresIn(KEYS.usageBreakdown(period, key)).get(`day ${TERMS.day} pro`) ?? 0;
      if (ofDay > used && !this.#hasEvictedTotals) {
        this.#world.problems.add(`${key} has ${ofDay} units on its day, but has used ${used}`);
      }
    }
  }
}
