import { Buffer } from 'node:buffer';
import { systemClock } from '../../../src/base/clock.ts';
import type { Random } from '../../../src/base/random.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { RequestDecision } from '../../../src/limiter/deciding/request-decision.ts';
import { loadSharing } from '../../../src/runtime/limiter/instance-limiter.ts';
import { post } from '../../support/instances/limiter.ts';
import { configOfHistory } from '../../support/simulator/history.ts';
import { Instance } from '../../support/simulator/instance.ts';
import { World } from '../../support/simulator/world.ts';

const CLIENTS = 50;
const INSTANCES = 3;
const WINDOW_MS = 60_000;
const TOKENS_PER_SECOND = 50;

/** Sends the request of a client to its instance. */
type Decide = () => RequestDecision | Promise<RequestDecision>;

/**
 * Plays 50 clients of an LLM API who always want more, behind three instances with one Redis, in
 * virtual time.
 * @param limit with a rate per minute, as in the configuration file
 * @returns the tokens of all responses to the requests of each minute
 */
export async function playStreams(limit: object, windows: number, seed = 1): Promise<number[]> {
  const config = configOfHistory(
    { instances: INSTANCES, nodes: 1 },
    { tokens: { ...limit, cost: 'llm-tokens' } },
  );
  const modules = await loadSharing(config, false, systemClock);
  const { redis } = modules;
  const sharing = {
    ...modules,
    redis: redis && config.redis && { ...redis, config: config.redis },
  };
  const random = seededRandom(seed);
  const world = new World({
    seed,
    nodes: 1,
    delays: { minMs: 0.2, maxMs: 0.4, slowShare: 0.01, slowMs: 1 },
  });
  const { clock } = world;
  const used = Array.from({ length: windows }, () => 0);
  // Instances need up to a second until they use Redis.
  const start = Math.ceil(clock.now() / WINDOW_MS + 0.1) * WINDOW_MS;

  const ask = async (decide: Decide): Promise<void> => {
    const window = Math.floor((clock.now() - start) / WINDOW_MS);
    const sum = used[window];
    if (sum === undefined) return;
    const decision = await decide();
    const { response, headers } = decision;
    if (response === undefined) {
      const length = drawLength(random);
      used[window] = sum + length;
      respond(decision, length, TOKENS_PER_SECOND * (0.5 + random.next()), () => void ask(decide));
    } else
      clock.after(
        Number(headers[headers.indexOf('Retry-After') + 1]) * 1_000,
        () => void ask(decide),
      );
  };
  const respond = (
    { charges }: RequestDecision,
    length: number,
    perSecond: number,
    done: () => void,
  ): void => {
    const meter = charges?.meter;
    meter?.begin(200, ['Content-Type', 'text/event-stream']);
    const send = (left: number): void => {
      const count = Math.min(left, perSecond);
      clock.after((count / perSecond) * 1_000, () => {
        meter?.data(event({ choices: [{ delta: { content: 'word'.repeat(count) } }] }));
        if (left > count) return send(left - count);
        meter?.data(event({ choices: [], usage: { prompt_tokens: 0, completion_tokens: length } }));
        meter?.end();
        charges?.settle(false);
        done();
      });
    };
    send(length);
  };

  // Promises settle in virtual time only outside of promise callbacks.
  return new Promise((resolve, reject) => {
    systemClock.endOfIteration(() => {
      try {
        const instances = Array.from({ length: INSTANCES }, (_, on) => {
          const name = `i${on}`;
          const instance = new Instance({
            world,
            name,
            on,
            peers: undefined,
            config,
            sharing,
            driftPpm: 0,
          });
          void instance.start();
          const limits = instance.limiter.limits.set([...config.limits.values()]);
          const request = post(limits, { stream: true });
          const decide: Decide = () => limits.decide(request);
          for (let client = on; client < CLIENTS; client += INSTANCES)
            clock.after(start - clock.now() + client, () => void ask(decide));
          return instance;
        });
        world.run(clock.monotonic() + start - clock.now() + (windows + 3) * WINDOW_MS);
        for (const instance of instances) instance.kill();
        if (world.problems.size > 0) throw new Error([...world.problems].join('\n'));
        resolve(used);
      } catch (error) {
        reject(error);
      }
    });
  });
}

/**
 * Log-normal, as in real use: half of the responses have at most 150 tokens, and the longest 4,000.
 */
function drawLength(random: Random): number {
  const normal =
    Math.sqrt(-2 * Math.log(1 - random.next())) * Math.cos(2 * Math.PI * random.next());
  return Math.min(4_000, Math.ceil(150 * Math.exp(normal)));
}

function event(data: object): Buffer {
  return Buffer.from(`data: ${JSON.stringify(data)}\n\n`);
}
