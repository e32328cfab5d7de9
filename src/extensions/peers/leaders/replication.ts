/**
 * Keeps a copy of the counters of each partition on a second instance, the backup. A partition is
 * one of 64 parts of the keys, and only its leader counts for it, so without the copy a crash would
 * give these keys a new quota. A tick is one run of the periodic work of the leaders.
 */

import { livenessOf } from './candidates/liveness.ts';
import type { LeaderContext, Leading, Partition } from './partition.ts';
import type { Replicate, Responses } from './wire/messages.ts';
import { pageAt } from './wire/pages.ts';

/** The dependencies of {@link Replication}. */
export interface ReplicationOptions extends LeaderContext {
  /** Called when a partition that this instance leads has got a new backup. */
  readonly onNewBackup: () => void;
  /** Called when this instance has received all counters of a partition. */
  readonly onCopyComplete: () => void;
  /** Whether messages between this instance and a peer are known to get lost. */
  readonly isCutOffFrom: (peer: string) => boolean;
  /** Whether a leader is known not to be cut off. Otherwise it must not choose a new backup. */
  readonly isConfirmed: (state: Leading) => boolean;
}

/**
 * A leader sends all counters to a new backup, which confirms each page, and then the changes of
 * each tick, unconfirmed. A backup that misses a sequence number asks for everything again. Checks
 * never wait for the backup, so a crash loses the changes since the last tick. It also loses those
 * of a lost message that no later change of the partition has revealed.
 */
export class Replication {
  readonly #options: ReplicationOptions;
  /** The peers to which all counters of some partition are being sent. */
  readonly #copyingTo = new Set<string>();
  /** For each partition, the peer whose copy has begun last. Changes are collected only for it. */
  readonly #latestReceivers = new Map<number, string>();

  constructor(options: ReplicationOptions) {
    const { protocol, partitions } = options;
    this.#options = options;
    protocol.on('replicate', (from, message) => this.#store(from.address, message));
    protocol.on('copy-broken', (from, { partition }) => {
      dropBackup(partitions.at(partition), from.address);
      return 'noted';
    });
  }

  /** Sends the changes since the last call to the backups, and all counters to new backups. */
  sendChanges(): void {
    const { partitions, protocol } = this.#options;
    const changesByBackup = new Map<string, Replicate[]>();
    const newBackups: string[] = [];
    for (const partition of partitions.all) {
      const { number, state } = partition;
      if (state.name !== 'leading') continue;
      const wanted = this.#wantedBackup(number, state);
      const { backup } = state;
      if (wanted !== undefined && wanted !== backup?.address) newBackups.push(wanted);

      const changes = backup && this.#takeChanges(partition, backup);
      if (backup === undefined || changes === undefined) continue;
      const ofBackup = changesByBackup.get(backup.address) ?? [];
      ofBackup.push(changes);
      changesByBackup.set(backup.address, ofBackup);
    }

    for (const [address, changes] of changesByBackup)
      protocol.sendAll(address, 'replicate', changes);
    for (const address of new Set(newBackups)) void this.#copyAllTo(address);
  }

  /** Notes that a peer has started again, and so has lost its copies. */
  restarted(peer: string): void {
    for (const partition of this.#options.partitions.all) dropBackup(partition, peer);
  }

  /**
   * Notes the partitions whose changes go to other instances. If those instances crash, the
   * partition starts empty here, and so accepts the counters of their files when they return.
   */
  distrustFormerCopies(): void {
    const { self, partitions, ranking } = this.#options;
    for (const partition of partitions.all) {
      const { number, state, term, unreturnedAt } = partition;
      if (state.name !== 'following' || unreturnedAt !== undefined) continue;
      if (term?.backup !== self && !ranking.of(number).includes(self)) partition.createdAt = 0;
    }
  }

  /**
   * Returns the changes of one partition, if it has any. They also go to a backup that is no longer
   * the wanted one. Its answers to pings still let the leader decide (`confirmation.ts`), and a
   * successor uses its copy.
   */
  #takeChanges(
    { number, createdAt }: Partition,
    backup: NonNullable<Leading['backup']>,
  ): Replicate | undefined {
    const counters = this.#options.ledger.takeChanged(number);
    if (counters.length === 0) return undefined;

    const sequence = backup.nextSequence++;
    return { partition: number, sequence, createdAt, isComplete: true, counters };
  }

  /**
   * Returns the highest other candidate that this instance can reach. A backup that is absent, but
   * still a registered candidate, stays: it may take over behind a firewall, while a new backup
   * would confirm this leader.
   */
  #wantedBackup(number: number, { backup }: Leading): string | undefined {
    const { self, ranking, candidates, isCutOffFrom } = this.#options;
    // A backup that has withdrawn is registered, but is not a candidate, and cannot take over.
    if (backup && candidates.addresses.includes(backup.address)) {
      const { address } = backup;
      const seemsGone = !ranking.isPresent(address);
      if (livenessOf(address, { seemsGone, candidates }) === 'gone-but-registered') return address;
    }

    const next = ranking.of(number).find((address) => address !== self);
    if (next === undefined || !isCutOffFrom(next)) return next;
    return ranking.highestOf(number, (address) => address !== self && !isCutOffFrom(address));
  }

  /** Copies the partitions whose backup the peer should be, with one page on its way at a time. */
  async #copyAllTo(peer: string): Promise<void> {
    if (this.#copyingTo.has(peer)) return;
    this.#copyingTo.add(peer);
    for (const partition of this.#options.partitions.all) {
      const { number, state } = partition;
      if (state.name !== 'leading' || state.backup?.address === peer) continue;
      if (this.#wantedBackup(number, state) !== peer || !this.#options.isConfirmed(state)) continue;

      const hasResponded = await this.#copy(partition, state, peer);
      if (!hasResponded) break;
    }
    this.#copyingTo.delete(peer);
  }

  /** Sends all counters of one partition. Returns whether the peer has responded. */
  async #copy({ number, createdAt }: Partition, state: Leading, peer: string): Promise<boolean> {
    const { ledger, protocol, onNewBackup } = this.#options;
    // From now on, changes are collected for the new backup, so the previous backup misses them.
    state.backup = undefined;
    this.#latestReceivers.set(number, peer);
    ledger.takeChanged(number);
    const all = [...ledger.read(number)];

    let offset = 0;
    for (let sequence = 0; ; sequence++) {
      const counters = pageAt(all, offset);
      offset += counters.length;
      const isComplete = offset === all.length;
      const message = { partition: number, sequence, createdAt, isComplete, counters };
      const response = await protocol.tryRequest(peer, 'replicate', message);
      if (response !== 'stored') return response !== undefined;
      if (this.#latestReceivers.get(number) !== peer) return true;

      if (isComplete) {
        state.backup = { address: peer, nextSequence: sequence + 1 };
        onNewBackup();
        return true;
      }
    }
  }

  /** Stores the counters of a leader, unless they would replace counters that it lacks. */
  #store(leader: string, message: Replicate): Responses['replicate'] {
    const { partitions, ledger, protocol, onCopyComplete } = this.#options;
    const { sequence, createdAt, isComplete, counters } = message;
    const partition = partitions.at(message.partition);
    const { number, state, copy } = partition;
    if (state.name === 'leading' || state.name === 'claiming') return 'declined';
    partition.noteCreation(createdAt);
    if (partition.unreturnedAt !== undefined) return 'declined';

    ledger.merge(number, counters, true);
    ledger.release(number);

    const isNext = sequence === 0 || (copy?.from === leader && copy.nextSequence === sequence);
    partition.copy = isNext ? { from: leader, nextSequence: sequence + 1, isComplete } : undefined;
    partition.createdAt = isNext && isComplete ? createdAt : 0;
    if (!isNext) protocol.send(leader, 'copy-broken', { partition: number });
    else if (isComplete) onCopyComplete();
    return 'stored';
  }
}

function dropBackup({ state }: Partition, peer: string): void {
  if (state.name === 'leading' && state.backup?.address === peer) state.backup = undefined;
}
