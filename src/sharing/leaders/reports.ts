/** Reports to peers what this instance leads, and learns what they lead. */
import type { Member, Peer } from '../../cluster/cluster.ts';
import type { LedPartition, Report } from './messages.ts';
import type { LeaderContext, Partition } from './partition.ts';
import { FOLLOWING } from './partition.ts';

/** The dependencies of {@link Reports}. */
export interface ReportsOptions extends LeaderContext {
  /** Returns the fields of a report that describe this instance, not its partitions. */
  readonly status: () => Pick<Report, 'isStarting' | 'mayLead' | 'unheard' | 'reachesAll'>;
  /** Called for a report that a peer has sent on its own, which shows that the link works. */
  readonly onHeard: (from: Peer, report: Report) => void;
  /** Called after the partitions have been updated from any report. */
  readonly onLearned: (from: Peer, report: Report) => void;
  /** Called when this instance or a peer has replaced a leader that did not hand over. */
  readonly onTakeover: () => void;
}

/**
 * A change is reported to all peers. Because reports may be lost, one peer in turn gets a report in
 * each tick, so an idle instance sends the same number of messages in a fleet of any size.
 */
export class Reports {
  readonly #options: ReportsOptions;
  /** The peers at the time of the last report. */
  #informed: readonly Member[] = [];
  /** Former leaders, which may exit after the next report of this instance. */
  readonly #predecessors = new Set<string>();
  #hasChanged = false;
  #hasTakenOver = false;

  constructor(options: ReportsOptions) {
    this.#options = options;
    options.protocol.on('report', (from, report) => {
      options.onHeard(from, report);
      this.#learn(from, report);
      return this.#report();
    });
  }

  /** Whether a change has yet to be reported to peers. */
  get hasChanged(): boolean {
    return this.#hasChanged;
  }

  /** Makes the next report go to all peers. */
  changed(): void {
    this.#hasChanged = true;
  }

  /** Notes that this instance has become a leader. Without predecessors, that is a takeover. */
  gained(predecessors: ReadonlySet<string>): void {
    for (const peer of predecessors) this.#predecessors.add(peer);
    if (predecessors.size === 0) this.#hasTakenOver = true;
    this.#hasChanged = true;
  }

  /** Exchanges reports with all peers. Resolves when each has responded or failed to. */
  async exchange(): Promise<void> {
    const { membership, protocol } = this.#options;
    const own = this.#report();
    const exchanges = membership.peers.map(async (peer) => {
      const report = await protocol.tryRequest(peer.address, 'report', own);
      if (report !== undefined) this.#learn(peer, report);
    });
    await Promise.all(exchanges);
  }

  /** Sends a report to the peers that need one in this tick. */
  send(tick: number): void {
    const { membership, protocol, onTakeover } = this.#options;
    const report = this.#report();
    for (const address of this.#receivers(tick)) protocol.send(address, 'report', report);

    this.#informed = membership.peers;
    this.#predecessors.clear();
    this.#hasChanged = false;
    this.#hasTakenOver = false;
    if (report.hasTakenOver) onTakeover();
  }

  #receivers(tick: number): ReadonlySet<string> {
    const { self, membership, partitions, ranking } = this.#options;
    const { peers } = membership;
    const receivers = new Set(this.#predecessors);

    const inTurn = peers[tick % peers.length];
    if (inTurn !== undefined) receivers.add(inTurn.address);
    if (this.#hasChanged || peers !== this.#informed) {
      const informed = new Set(this.#hasChanged ? [] : this.#informed);
      for (const peer of peers) if (!informed.has(peer)) receivers.add(peer.address);
    }

    // Two instances between which a partition should move must know of each other.
    for (const { number, state, leader } of partitions.all) {
      const [first] = ranking.of(number);
      const isLeading = state.name === 'leading';
      if (first === self && !isLeading && leader !== undefined) receivers.add(leader);
      if (first !== self && isLeading && first !== undefined) receivers.add(first);
    }
    return receivers;
  }

  #report(): Report {
    const { self, partitions, status } = this.#options;
    const leading: LedPartition[] = [];
    const claiming: number[] = [];
    for (const { number, state, createdAt } of partitions.all) {
      if (state.name === 'claiming') claiming.push(number);
      if (state.name !== 'leading') continue;
      const term = { number: state.termNumber, leader: self, backup: state.backup?.address };
      leading.push({ partition: number, term, createdAt });
    }
    return { ...status(), hasTakenOver: this.#hasTakenOver, leading, claiming };
  }

  #learn(from: Peer, report: Report): void {
    const { partitions, onTakeover, onLearned } = this.#options;
    for (const partition of partitions.all) {
      const isStale =
        partition.leader === from.address && !report.claiming.includes(partition.number);
      if (isStale) partition.leader = undefined;
    }
    for (const led of report.leading) learnLeader(partitions.at(led.partition), from.address, led);

    if (report.hasTakenOver) onTakeover();
    onLearned(from, report);
  }
}

function learnLeader(partition: Partition, leader: string, led: LedPartition): void {
  const { state } = partition;
  if (state.name === 'leading') {
    state.rivals.add(leader);
    return;
  }

  if (state.name === 'handing-over' && state.to === leader) partition.state = FOLLOWING;
  partition.leader = leader;
  partition.term = led.term;
  partition.noteCreation(led.createdAt);
}
