/** The chapters of the demo. Each one says what happens and what to watch, and then shows it. */
import type { Redis } from '../../test/support/redis.ts';
import { roundLines } from './report.ts';
import type { Screen } from './screen.ts';
import { CUSTOMERS, GREEDY_CLIENT, QUOTA, WINDOW_SECONDS } from './shop.ts';
import type { Stack } from './stack.ts';
import { isRedisUsed } from './stack.ts';
import type { Traffic, Wave } from './traffic.ts';
import { NO_WAVE, ROUND_SECONDS } from './traffic.ts';

const ATTACK_ROUNDS = 3;
const OUTAGE_ROUNDS = 2;

/** Leads through the demo, and shows on the screen what the traffic experiences. */
export class Story {
  readonly #stack: Stack;
  readonly #traffic: Traffic;
  readonly #screen: Screen;
  readonly #wave: Wave;

  constructor(stack: Stack, traffic: Traffic, screen: Screen, wave: Wave) {
    this.#stack = stack;
    this.#traffic = traffic;
    this.#screen = screen;
    this.#wave = wave;
  }

  /** Tells all chapters and continues the attack. Rejects when the traffic is stopped. */
  async tell(): Promise<never> {
    await this.#normalDay();
    await this.#attack();

    const { redis } = this.#stack;
    if (redis !== undefined) {
      await this.#outage(redis);
      await this.#recovery(redis);
    }

    this.#yourTurn();
    for (;;) await this.#play(1, this.#wave);
  }

  async #normalDay(): Promise<void> {
    this.#screen.printChapter(
      'A normal day',
      `${new Intl.ListFormat('en').format(CUSTOMERS)} browse the shop through all three instances.`,
      `Each limit allows a client ${QUOTA} requests in any ${WINDOW_SECONDS} seconds.`,
    );
    await this.#play(1, NO_WAVE);
  }

  async #attack(): Promise<void> {
    const requests = this.#wave.requestsPerLimit;
    this.#screen.printChapter(
      `${GREEDY_CLIENT} attacks`,
      `Every ${ROUND_SECONDS} seconds, it sends ${requests} requests for each limit.`,
      'Watch the sums: the three instances add up to one limit. mesh and gossip decide',
      'without a round trip, so they are faster, but can exceed the limit briefly.',
    );
    await this.#play(ATTACK_ROUNDS, this.#wave);
  }

  async #outage(redis: Redis): Promise<void> {
    await redis.kill9();
    this.#screen.printChapter(
      'Redis is stopped',
      'Watch search: each instance now allows a third on its own, rounded up or down.',
      `The sum stays near ${QUOTA}, and no request fails. The dashboard and the alerts of`,
      'Prometheus may turn red: they report this planned outage.',
    );
    await this.#play(OUTAGE_ROUNDS, this.#wave);
  }

  async #recovery(redis: Redis): Promise<void> {
    await redis.restart();
    this.#screen.printChapter(
      'Redis is started again',
      'Watch search: the instances reconnect by themselves, and the sum is exact',
      'again. The warning on the dashboard ends within a minute.',
    );
    // Requests keep arriving while the instances reconnect.
    do {
      await this.#traffic.playRound(NO_WAVE);
    } while (!(await isRedisUsed(this.#stack.instances)));
    await this.#play(1, this.#wave);
  }

  #yourTurn(): void {
    const [first] = this.#stack.instances;
    this.#screen.printChapter(
      'Your turn',
      `The attack continues. Open ${first?.adminUrl}, click ${GREEDY_CLIENT} and block it,`,
      `or try: curl -i ${first?.url}/search`,
      'Press Ctrl-C to stop everything.',
    );
  }

  async #play(rounds: number, wave: Wave): Promise<void> {
    for (let played = 0; played < rounds; played++) {
      this.#screen.showTable(roundLines(await this.#traffic.playRound(wave)));
    }
  }
}
