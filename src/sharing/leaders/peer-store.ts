import type { Membership, Peer } from '../../cluster/cluster.ts';
import type { Clock } from '../../core/clock.ts';
import { withDeadline } from '../../core/clock.ts';
import { reasonOf, StoreError, WireError } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import { ErrorLog } from '../../core/logger.ts';
import type { LuaScript, ScriptRunner } from '../redis/lua-script.ts';
import { RedirectedError } from '../redis/redis-errors.ts';
import type { Holdings } from './holdings.ts';
import type { Ledger } from './ledger.ts';
import { partitionOf } from './ledger.ts';
import type { PeerLink } from './peer-link.ts';
import { listOf } from './peer-link.ts';
import type { Json } from './types.ts';

export interface PeerRunnerOptions {
  readonly membership: Membership;
  readonly link: PeerLink;
  readonly holdings: Pick<Holdings, 'holds' | 'claim' | 'holderOf' | 'redirected' | 'verify'>;
  readonly ledger: Ledger;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Maximum duration of a check, in milliseconds. */
  readonly timeoutMs: number;
}

/** As in {@link ScriptRunner.run}. */
type Call = readonly [script: string, keys: readonly string[], args: readonly (string | number)[]];

/** The result of a call, the instance that decides instead, or why there is none. */
type Answer = readonly [typeof DONE, Json] | readonly [typeof MOVED | typeof FAILED, string];

const DONE = 0;
const MOVED = 1;
const FAILED = 2;

const MAX_REDIRECTS = 2;
/** After this time without a reply, the peer has perhaps crashed. */
const SLOW_MS = 30;
const FORGET_MS = 1_000;

const UNDECIDED: Answer = [FAILED, 'no instance decides on this key yet'];
const STOPPED: Answer = [FAILED, 'the instance that decided on this key has stopped'];

/**
 * Runs the calls of the Redis strategy on the instance that holds their partition. Calls and
 * replies of one turn of the event loop to one peer are one message. No call is executed twice: it
 * is only redirected before anything is charged.
 */
export class PeerRunner implements ScriptRunner {
  readonly #options: PeerRunnerOptions;
  readonly #errors: ErrorLog;
  /** Calls without a reply, by serial number. */
  readonly #pending = new Map<number, (answer: Answer) => void>();
  #serial = 0;
  /** The messages of this turn, by address. */
  #turn = new Map<string, { readonly to: Peer; readonly entries: Json[] }>();
  #isTogether = false;

  constructor(options: PeerRunnerOptions) {
    this.#options = options;
    this.#errors = new ErrorLog(options.clock, options.logger);
    options.link.on('call', (from, body) => {
      const [incarnation, entries] = listOf(body);
      const isForThis = incarnation === options.membership.self.incarnation;
      this.together(() => {
        for (const entry of listOf(entries)) this.#receive(from, listOf(entry), isForThis);
      });
      return null;
    });
  }

  slotOf(counter: string): number {
    return partitionOf(counter);
  }

  nodeOf(partition: number): string | undefined {
    return this.#options.holdings.holderOf(partition);
  }

  /** Does nothing: leaders hand their counters over. */
  onReconnect(): void {}

  together(send: () => void): void {
    this.#isTogether = true;
    try {
      send();
    } finally {
      this.#isTogether = false;
      this.#flush();
    }
  }

  /**
   * @throws StoreError SLUICE_STORE_CONNECTION: nothing was charged; SLUICE_STORE_TIMEOUT: perhaps
   */
  async run(
    { name }: LuaScript,
    keys: readonly string[],
    args: readonly (string | number)[],
  ): Promise<unknown> {
    const { link, membership, holdings } = this.#options;
    if (name === 'announce_reset') {
      for (const { address } of membership.peers) link.send(address, 'reset', args);
      return 0;
    }
    const call: Call = [name, keys, args];
    for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
      let answer = this.#answer(call, false);
      if (answer instanceof Promise) answer = await answer;
      if (answer[0] === MOVED) {
        answer = await this.#ask(answer[1], call);
        if (answer[0] === MOVED) holdings.redirected(partitionOf(keys[0] ?? ''), answer[1]);
      }
      if (answer[0] === DONE) return answer[1];
      if (answer[0] === FAILED) throw failed(answer[1]);
    }
    throw failed('the instances disagree on who decides on this key');
  }

  /**
   * Executes a call if this instance holds its partition, or can claim it.
   * @param isAsked by a peer
   */
  #answer(call: Call, isAsked: boolean): Answer | Promise<Answer> {
    const { holdings, clock, timeoutMs } = this.#options;
    const partition = partitionOf(call[1][0] ?? '');
    const claim = holdings.holds(partition) ? undefined : holdings.claim(partition, isAsked);
    if (claim === undefined) return this.#answerNow(call, partition);
    // The rest of the time is for the reply: after a timeout, the caller would assume that the
    // units were charged.
    return withDeadline(clock, timeoutMs / 2, claim, () => failed('')).then(
      () => this.#answerNow(call, partition),
      (error: unknown) => {
        this.#errors.reportIfBug('leader', error);
        return UNDECIDED;
      },
    );
  }

  #answerNow([script, keys, args]: Call, partition: number): Answer {
    const { holdings, ledger, membership } = this.#options;
    if (!holdings.holds(partition)) {
      const holder = holdings.holderOf(partition);
      return holder === undefined || holder === membership.self.address
        ? UNDECIDED
        : [MOVED, holder];
    }
    try {
      return [DONE, ledger.run(script, keys, args)];
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      return [FAILED, reasonOf(error)];
    }
  }

  /** Sends a call to a peer. Rejects if the peer may have executed it. */
  #ask(address: string, call: Call): Promise<Answer> {
    const { membership, holdings, clock } = this.#options;
    const find = (): Peer | undefined => membership.peers.find((peer) => peer.address === address);
    const to = find();
    if (to === undefined) return Promise.resolve(STOPPED);
    this.#serial += 1;
    const serial = this.#serial;
    return new Promise((resolve, reject) => {
      const forget = (): void => {
        if (this.#pending.delete(serial))
          reject(new StoreError('SLUICE_STORE_TIMEOUT', `peers: ${address} is silent`));
      };
      let timer = clock.after(SLOW_MS, () => {
        timer = clock.after(FORGET_MS - SLOW_MS, forget);
        void holdings.verify(address).then(() => {
          if (find()?.incarnation !== to.incarnation) this.#pending.get(serial)?.(STOPPED);
        });
      });
      this.#pending.set(serial, (answer) => {
        this.#pending.delete(serial);
        timer.cancel();
        resolve(answer);
      });
      this.#post(to, [serial, ...call]);
    });
  }

  /**
   * @param entry a call or a reply.
   * @param isForThis false: the message was sent to a process that has ended
   */
  #receive(from: Peer, entry: readonly Json[], isForThis: boolean): void {
    const [serial, ...rest] = entry;
    if (typeof serial !== 'number') throw new WireError('has a call without a number');
    if (typeof rest[0] === 'number') {
      if (isForThis) this.#pending.get(serial)?.(answerOf(rest));
      return;
    }
    const reply = (answer: Answer): void => this.#post(from, [serial, ...answer]);
    const answer = isForThis ? this.#answer(callOf(rest), true) : STOPPED;
    const replyWithError = (error: unknown): void => {
      this.#errors.reportIfBug('leader', error);
      reply([FAILED, reasonOf(error)]);
    };
    if (answer instanceof Promise) answer.then(reply, replyWithError);
    else reply(answer);
  }

  /** Adds an entry to the message of this turn. */
  #post(to: Peer, entry: readonly Json[]): void {
    if (!this.#isTogether && this.#turn.size === 0)
      this.#options.clock.endOfTurn(() => this.#flush());
    const message = this.#turn.get(to.address);
    if (message === undefined) this.#turn.set(to.address, { to, entries: [entry] });
    else message.entries.push(entry);
  }

  #flush(): void {
    if (this.#turn.size === 0) return;
    const turn = this.#turn;
    this.#turn = new Map();
    for (const { to, entries } of turn.values()) {
      this.#options.link.send(to.address, 'call', [to.incarnation, entries]);
    }
  }
}

/**
 * The instance that was asked first is not the cause, so its circuit breaker ignores this error.
 */
function failed(reason: string): StoreError {
  return new RedirectedError('SLUICE_STORE_CONNECTION', `peers: ${reason}`);
}

function callOf([script, keys, args]: readonly Json[]): Call {
  if (typeof script !== 'string' || !listOf(keys).every((key) => typeof key === 'string')) {
    throw new WireError('has a malformed call');
  }
  return [script, keys as string[], listOf(args) as (string | number)[]];
}

function answerOf([kind, value = null]: readonly Json[]): Answer {
  if (kind === DONE) return [DONE, value];
  if ((kind === MOVED || kind === FAILED) && typeof value === 'string') return [kind, value];
  throw new WireError('has a malformed reply');
}
