/** The simulated connection between an instance and Redis, which can be cut and healed. */
import { StoreError } from '../../../src/base/errors.ts';
import { NotExecutedError } from '../../../src/base/vocabulary/store-errors.ts';
import { maxSilenceMs, reconnectDelay } from '../../../src/redis/connections/connection-options.ts';
import type { LuaScript } from '../../../src/redis/lua-script.ts';
import type { InstanceClock } from './instance-clock.ts';
import type { RedisNode } from './redis-node.ts';
import { serviceMsOf, serviceMsOfReply } from './service-time.ts';
import type { World } from './world.ts';

type Settle = (error: StoreError | undefined, reply?: unknown) => void;

const CONNECT_TIMEOUT_MS = 2_000;

/** The two ends of a simulated connection to Redis. */
export interface RedisLinkOptions {
  readonly world: World;
  readonly clock: InstanceClock;
  readonly node: RedisNode;
  /** Name of the instance. */
  readonly instance: string;
  /** `redis.timeout` */
  readonly timeoutMs: number;
  /** Called after each attempt to connect. The first connection to a node is not a reconnect. */
  readonly onAttempt: (isReconnected: boolean) => void;
}

/**
 * The TCP connection of an instance to a node, with the timeouts of a `RedisSocket`.
 * Reconnects.
 */
export class RedisLink {
  /** The number of scripts that were sent. */
  calls = 0;
  /** The times at which the node has run the script by which the instance joins a recovery. */
  readonly joinTimes: number[] = [];
  /** The name of the node as the instance knows it, which is outdated after a takeover. */
  nodeName: string;
  /** The name of the node to which the next attempt connects. */
  #target: string;
  readonly #options: RedisLinkOptions;
  /** Increases with each connection and its end. Replies to earlier connections are ignored. */
  #session = 0;
  #isReady = false;
  #isClosed = false;
  #attempts = 0;
  /** The life of the node in which it accepted this connection. */
  #life = 0;
  /**
   * Times before which no packet arrives, because TCP keeps their order: at the node, at the
   * instance.
   */
  #earliest: [number, number] = [0, 0];
  /** Packets that TCP repeats after a network partition. */
  #held: (() => void)[] | undefined;
  /** The calls that the network holds up, by the session of their connection. */
  readonly #lateCalls = new Map<number, (() => void)[]>();
  readonly #pending = new Set<Settle>();
  #lastReplyAt = 0;

  constructor(options: RedisLinkOptions) {
    this.#options = options;
    this.nodeName = options.node.name;
    this.#target = options.node.name;
    options.node.onCrash.add(() => {
      const session = this.#session;
      this.#toInstance(() => this.#lost(session, 'Connection is closed.'));
    });
  }

  connect(): void {
    const { clock, node, instance, world, onAttempt } = this.#options;
    if (this.#isClosed) return;
    const session = ++this.#session;
    const finish = (isConnected: boolean): void => {
      if (session !== this.#session || this.#isReady || this.#isClosed) return;
      const isReconnected = isConnected && this.nodeName === this.#target;
      this.#isReady = isConnected;
      if (isConnected) {
        this.nodeName = this.#target;
        this.#attempts = 0;
        world.trace(`${instance} connected to ${this.nodeName}`);
      } else this.#retry();
      onAttempt(isReconnected);
    };
    clock.after(CONNECT_TIMEOUT_MS, () => finish(false));
    this.#toNode(() => {
      if (node.name !== this.#target) return;
      if (!node.isUp) this.#toInstance(() => finish(false));
      node.receive(() => {
        this.#life = node.life;
        this.#toInstance(() => finish(true));
      });
    });
  }

  /** Connects to the replica that has taken over, as after a refresh of the slot map. */
  followTakeover(): void {
    const { node } = this.#options;
    if (this.#target === node.name) return;

    this.#target = node.name;
    this.#lost(this.#session, 'Connection is closed.');
    this.connect();
  }

  #retry(): void {
    this.#session += 1;
    this.#attempts += 1;
    const session = this.#session;
    this.#options.clock.after(reconnectDelay(this.#attempts), () => {
      if (session === this.#session) this.connect();
    });
  }
  #lost(session: number, reason: string): void {
    if (!this.#isReady || session !== this.#session) return;
    const { world, instance } = this.#options;
    world.trace(`${instance} lost ${this.nodeName}: ${reason}`);
    this.#isReady = false;
    this.#retry();
    for (const settle of [...this.#pending])
      settle(new StoreError('SLUICE_STORE_CONNECTION', `redis: ${reason}`));
  }

  #toNode(arrived: () => void): void {
    this.#send(0, arrived);
  }
  #sendCall(session: number, arrived: () => void): void {
    this.#toNode(() => {
      const lateCalls = this.#lateCalls.get(session);
      if (lateCalls === undefined) arrived();
      else lateCalls.push(arrived);
    });
  }
  #toInstance(arrived: () => void): void {
    this.#send(1, () => this.#options.clock.receive(arrived));
  }
  #send(direction: 0 | 1, arrived: () => void): void {
    const { world } = this.#options;
    const now = world.clock.monotonic();
    const at = Math.max(this.#earliest[direction], now + world.delay());
    this.#earliest[direction] = at;
    world.clock.after(at - now, () => {
      if (this.#held === undefined) arrived();
      else this.#held.push(arrived);
    });
  }

  run(
    script: LuaScript,
    keys: readonly string[],
    args: readonly (string | number)[],
  ): Promise<unknown> {
    // Like the real connection, this link sends nothing until it is ready.
    if (!this.#isReady) {
      const notSent = new NotExecutedError('SLUICE_STORE_CONNECTION', 'redis: not connected');
      return Promise.reject(notSent);
    }

    const { clock, node, world } = this.#options;
    const session = this.#session;
    const life = this.#life;
    const serviceMs = world.serviceTimeScale * serviceMsOf(script.name, keys.length, args.length);
    this.calls += 1;
    return new Promise((resolve, reject) => {
      const settle: Settle = (error, reply) => {
        this.#pending.delete(settle);
        if (error === undefined) resolve(reply);
        else reject(error);
      };
      if (this.#pending.size === 0) this.#expectReply(session);
      this.#pending.add(settle);
      this.#sendCall(session, () =>
        node.receive(() => {
          // A connection from before a crash.
          if (life !== node.life) return;
          const { error, reply } = this.#execute(script, keys, args);
          const arrived = (): void => {
            if (session !== this.#session) return;
            this.#lastReplyAt = clock.monotonic();
            settle(error, reply);
          };
          const restMs = world.serviceTimeScale * serviceMsOfReply(script.name, reply);
          node.continueFor(restMs, () => this.#toInstance(arrived));
        }, serviceMs),
      );
    });
  }

  #execute(script: LuaScript, keys: readonly string[], args: readonly (string | number)[]) {
    const { world, node, instance } = this.#options;
    try {
      const reply = node.data.run(script, keys, args);
      if (script.name === 'recover') this.joinTimes.push(world.clock.monotonic());
      if (world.isTraced) {
        const call = `${script.name} ${keys.join(' ')} [${args.join(' ')}]`;
        world.trace(`${node.name} < ${instance}: ${call} -> ${JSON.stringify(reply)}`);
      }
      return { error: undefined, reply };
    } catch (error) {
      world.problems.add(`the script ${script.name} failed: ${error}`);
      return { error: new StoreError('SLUICE_STORE_REPLY', `redis: ${error}`), reply: undefined };
    }
  }

  /** Replaces a connection on which replies are due, but nothing arrives (`socketTimeout`). */
  #expectReply(session: number): void {
    const { clock, timeoutMs } = this.#options;
    const limitMs = maxSilenceMs(timeoutMs);
    this.#lastReplyAt = clock.monotonic();
    const check = (): void => {
      if (session !== this.#session || this.#pending.size === 0) return;
      const left = this.#lastReplyAt + limitMs - clock.monotonic();
      if (left > 0.01) clock.after(left, check);
      else this.#lost(session, 'Socket timeout');
    };
    clock.after(limitMs, check);
  }

  /** Holds up the calls of the current connection, and returns what delivers them. */
  holdUpCalls(): () => void {
    const session = this.#session;
    const lateCalls = this.#lateCalls.get(session) ?? [];
    this.#lateCalls.set(session, lateCalls);
    return () => {
      this.#lateCalls.delete(session);
      for (const arrived of lateCalls.splice(0)) arrived();
    };
  }

  /** Starts a network partition. */
  cut(): void {
    this.#held ??= [];
  }
  heal(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const arrived of held) arrived();
  }
  close(): void {
    this.#isClosed = true;
    this.#isReady = false;
    this.#session += 1;
  }
}
