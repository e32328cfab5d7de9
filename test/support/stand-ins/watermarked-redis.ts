/** A Redis in virtual time, with the shipped scripts, whose server can be replaced. */
import { silentLogger } from '../../../src/base/logger.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { HeartbeatOptions } from '../../../src/redis/heartbeat.ts';
import type { WatermarksOptions } from '../../../src/redis/loss-detection/watermarks.ts';
import { Watermarks } from '../../../src/redis/loss-detection/watermarks.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { RedisData } from '../simulator/redis-data.ts';
import { errorLogOf } from './error-log.ts';

export const KEYS = redisKeys('team');

/** Returns the watermarks of a process, which nothing renews until they are started. */
export function watermarksOn(
  options: Pick<WatermarksOptions, 'clock' | 'runner' | 'process'>,
  logger = silentLogger,
): Watermarks {
  const reporters = { logger, errors: errorLogOf(logger), telemetry: silentTelemetry };
  return new Watermarks({
    ...options,
    ...reporters,
    keys: KEYS,
    timeoutMs: 250,
    liveProcesses: () => 1,
  });
}

/** Returns the runner for a single server that executes calls with `run`. */
export function runnerOf(run: ScriptRunner['run']): ScriptRunner {
  return {
    run,
    slotOf: () => 0,
    nodeOf: () => 'only',
    onReconnect: () => {},
    together: (send) => send(),
  };
}

/** One node with all slots. */
export class WatermarkedRedis implements ScriptRunner {
  readonly clock = new VirtualClock(1_700_000_000_000);
  readonly data: RedisData;
  /** The names of the scripts that were called. */
  readonly calls: string[] = [];
  node = 'primary';
  /** Decides whether calls fail before or after they are executed, or stay pending. */
  failure: 'refused' | 'no reply' | 'frozen' | undefined;
  #promotions = 0;

  constructor({ hasAof = false } = {}) {
    this.data = new RedisData(() => this.clock.now(), { hasAof });
  }

  /** Starts another run of the server, with all data. */
  restart({ wasReplica = false } = {}): void {
    if (wasReplica) this.data.failOver();
    else this.data.restart();
  }

  /** Lets a replica with all data take over, under another name. */
  promoteReplica(): void {
    this.data.failOver();
    this.#promotions += 1;
    this.node = `replica-${this.#promotions}`;
  }

  readonly slotOf = () => 0;
  readonly nodeOf = () => this.node;
  readonly onReconnect = () => {};
  readonly together = (send: () => void) => send();

  readonly run: ScriptRunner['run'] = async (script, keys, args, onSent) => {
    if (this.failure === 'frozen') return new Promise(() => {});
    if (this.failure === 'refused') throw new Error('refused');

    this.calls.push(script.name);
    onSent?.(this.node);
    const reply = this.data.run(script, keys, args);
    if (this.failure === 'no reply') throw new Error('no reply');
    return reply;
  };

  async pass(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      await new Promise(setImmediate);
      this.clock.advance(1_000);
    }
    await new Promise(setImmediate);
  }
}

/** Returns a stub for tests whose made-up heartbeat replies contain no watermark. */
export function noWatermarks(): HeartbeatOptions['watermarks'] {
  const call = { keys: [], args: [], onReply: () => {} };
  return { fleetCall: () => call, onLossStatus: () => {}, checkAll: () => {} };
}
