/** Finds out whether this instance should stop leading, because peers cannot reach it. */
import type { LeaderContext } from './partition.ts';

/**
 * A link counts as broken after this time without a report. By then, the registration of an
 * instance that has crashed or lost etcd has expired, so its peers do not withdraw because of it.
 */
const SILENCE_MS = 7_000;
/** Each peer reports to one instance in each tick. Large fleets wait for this many rounds. */
const SILENT_ROUNDS = 3;
/** A single broken link counts this much later, after instances with many have withdrawn. */
const SINGLE_LINK_FACTOR = 1.7;

/** What this instance knows about the link to a candidate. Times are monotonic milliseconds. */
interface Link {
  /** When the last message of the peer arrived, or the peer became a candidate. */
  heardAt: number;
  /** Since when the peer says that it does not hear this instance. */
  unheardSince: number | undefined;
}

/**
 * Membership keeps an instance alive as long as any peer reaches it, but calls need a direct link
 * in both directions. All instances send reports all the time, so silence shows a broken link.
 *
 * These rules only decide who is available. That a partition has one leader does not depend on
 * them: with `leader`, a successor waits until the registration of a silent leader has ended.
 */
export class Reachability {
  readonly #context: LeaderContext;
  readonly #tickMs: number;
  readonly #links = new Map<string, Link>();
  #unheard: readonly string[] = [];

  constructor(context: LeaderContext, tickMs: number) {
    this.#context = context;
    this.#tickMs = tickMs;
  }

  /** The peers whose messages did not arrive at the last {@link update}. */
  get unheard(): readonly string[] {
    return this.#unheard;
  }

  /** Records a report that a peer has sent on its own, with the instances that it does not hear. */
  heard(peer: string, unheard: readonly string[]): void {
    const { self, clock } = this.#context;
    const now = clock.monotonic();
    const since = this.#links.get(peer)?.unheardSince ?? now;
    this.#links.set(peer, {
      heardAt: now,
      unheardSince: unheard.includes(self) ? since : undefined,
    });
  }

  /** Forgets the silence of all peers, because this instance was not listening. */
  resumed(): void {
    this.#links.clear();
  }

  /** Whether messages between this instance and a peer get lost, in either direction. */
  isCutOffFrom(peer: string): boolean {
    return this.#silenceMs(peer) >= this.#limitMs();
  }

  /** Looks at all links, and returns whether this instance should leave leading to others. */
  update(): boolean {
    const { self, candidates, membership, clock } = this.#context;
    const now = clock.monotonic();
    const states = new Map(membership.all.map(({ address, state }) => [address, state]));
    const peers = candidates.addresses.filter(
      (address) => address !== self && states.get(address) !== 'gone',
    );

    const known = new Set(peers);
    for (const peer of this.#links.keys()) {
      if (!known.has(peer) && (states.get(peer) ?? 'gone') === 'gone') this.#links.delete(peer);
    }
    for (const peer of peers) {
      if (!this.#links.has(peer)) this.#links.set(peer, { heardAt: now, unheardSince: undefined });
    }

    // A peer that has withdrawn stays in this list, or it would take its links for repaired.
    const unheard: string[] = [];
    for (const [peer, { heardAt }] of this.#links) {
      if (now - heardAt >= this.#limitMs()) unheard.push(peer);
    }
    this.#unheard = unheard;

    const alive = peers.filter((peer) => states.get(peer) === 'alive');
    if (candidates.mustAnswer) return this.#isInMinority(peers) || this.#losesSingleLink(alive);
    // Without etcd, each side of a network partition leads, so only live peers count.
    return 2 * alive.filter((peer) => unheard.includes(peer)).length > alive.length;
  }

  /** Of two equal sides, the side with the lowest address continues. */
  #isInMinority(peers: readonly string[]): boolean {
    const cutOff = peers.filter((peer) => this.isCutOffFrom(peer));
    const reached = [this.#context.self, ...peers.filter((peer) => !this.isCutOffFrom(peer))];
    if (cutOff.length !== reached.length) return cutOff.length > reached.length;
    return cutOff.some((peer) => reached.every((other) => peer < other));
  }

  /** Of two candidates that cannot reach each other, the one with the lower address continues. */
  #losesSingleLink(alive: readonly string[]): boolean {
    const limitMs = SINGLE_LINK_FACTOR * this.#limitMs();
    return alive.some((peer) => peer < this.#context.self && this.#silenceMs(peer) >= limitMs);
  }

  /** For how long no message has passed in one of the two directions. */
  #silenceMs(peer: string): number {
    const link = this.#links.get(peer);
    if (link === undefined) return 0;

    const now = this.#context.clock.monotonic();
    const inboundMs = now - link.heardAt;
    if (link.unheardSince === undefined) return inboundMs;
    return Math.max(inboundMs, this.#limitMs() + now - link.unheardSince);
  }

  #limitMs(): number {
    const roundMs = this.#context.membership.all.length * this.#tickMs;
    return Math.max(SILENCE_MS, SILENT_ROUNDS * roundMs);
  }
}
