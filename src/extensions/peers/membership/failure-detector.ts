/** Detects peers that have stopped responding. */
import type { Clock } from '../../../base/clock.ts';
import { PeerError } from '../../../base/errors.ts';
import type { ErrorLog, Logger } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import type { Peer } from '../peer.ts';
import type { Dissemination } from './dissemination.ts';
import type { MemberList, MemberRecord } from './member-list.ts';
import type { Suspicion } from './suspicion.ts';
import type { SyncResponse } from './swim-messages.ts';

/** The protocol period, in which one peer is probed. */
export const PERIOD_TICKS = 5;
/** Timeout of the direct ping, after which other members ping the peer, too. */
const DIRECT_TICKS = 2;
/** Number of members that ping the peer indirectly (k in the paper). */
const INDIRECT_PINGS = 3;
/** Maximum number of pending pings for other members. The oldest are dropped. */
const MAX_RELAYED = 256;
/**
 * This many probes of running peers without any ack cause a warning. Packet loss alone rarely
 * causes such a long series.
 */
const MAX_MISSING_ACKS = 15;
/** About this many members ping a suspect directly, in a fleet of any size. */
const MAX_VERIFYING = 256;

interface Probe {
  readonly record: MemberRecord;
  readonly incarnation: number;
  readonly sequence: number;
  readonly startedAt: number;
  isAcknowledged: boolean;
  /** The peer has responded to a request over TCP. */
  hasResponded: boolean;
}

/** A ping for another member. */
interface RelayedPing {
  readonly target: string;
  readonly requester: string;
  readonly sequence: number;
}

/** The settings and dependencies of {@link FailureDetector}. */
export interface FailureDetectorOptions {
  readonly list: MemberList;
  readonly suspicion: Suspicion;
  readonly dissemination: Dissemination;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  readonly onResponse: (response: SyncResponse) => void;
}

/**
 * Probes one peer per protocol period, in random round-robin order (Das, Gupta, Motivala, DSN 2002,
 * sections 3 and 4.3). Without an ack, it sends ping requests to other members, and a request to
 * the peer over TCP: if the process has ended, its machine refuses the connection. Any message of
 * the peer within the period counts as an ack.
 */
export class FailureDetector {
  readonly #options: FailureDetectorOptions;
  readonly #relayed = new Map<number, RelayedPing>();
  #probe: Probe | undefined;
  #sequence: number;
  #phase: number;
  #missingAcks = 0;

  constructor(options: FailureDetectorOptions) {
    this.#options = options;
    // Random, so that sequence numbers of an earlier process do not match, and instances do not
    // probe in step.
    this.#sequence = options.random.below(2 ** 30);
    this.#phase = options.random.below(PERIOD_TICKS);
  }

  /** Whether running peers have left many pings in a row unanswered. */
  get arePingsUnanswered(): boolean {
    return this.#missingAcks >= MAX_MISSING_ACKS;
  }

  /**
   * @param hasPaused this instance did not run for a while: unanswered probes do not indicate
   *   failures
   */
  tick(hasPaused: boolean): void {
    this.#verifySuspect();
    if (this.#phase === 0) {
      if (!hasPaused) this.#conclude();
      this.#start();
      this.#pingAbsent();
    } else if (this.#phase === DIRECT_TICKS) {
      this.#probeIndirectly();
    }
    this.#phase = (this.#phase + 1) % PERIOD_TICKS;
  }

  /** Abandons the current probe, whose ack may have been missed. */
  reset(): void {
    this.#probe = undefined;
  }

  #ping(address: string): number {
    const sequence = this.#sequence++;
    this.#options.dissemination.send(address, { kind: 'ping', sequence });
    return sequence;
  }

  #start(): void {
    const { list, clock } = this.#options;
    const record = list.present.next();
    this.#probe = undefined;
    if (record === undefined) {
      // Only an ack resets this count otherwise, and no peer is left to send one.
      this.#missingAcks = 0;
      return;
    }

    const { address, incarnation } = record;
    const startedAt = clock.monotonic();
    const sequence = this.#ping(address);
    this.#probe = {
      record,
      incarnation,
      sequence,
      startedAt,
      isAcknowledged: false,
      hasResponded: false,
    };
  }

  #probeIndirectly(): void {
    const probe = this.#probe;
    if (probe === undefined || this.#hasResponded(probe)) return;
    const { list, dissemination } = this.#options;
    const { record, sequence } = probe;
    for (const { address } of list.present.some(INDIRECT_PINGS, record)) {
      dissemination.send(address, { kind: 'ping-req', sequence, target: record.address });
    }
    void this.verify(record, probe.startedAt).then((hasResponded) => {
      probe.hasResponded = hasResponded;
    });
  }

  /**
   * Sends a request to the peer. If its machine refuses the connection, and no message of it has
   * arrived since `startedAt`, it is gone. Returns whether it has responded.
   */
  async verify(
    record: MemberRecord,
    startedAt = this.#options.clock.monotonic(),
  ): Promise<boolean> {
    const { dissemination, suspicion, list, onResponse } = this.#options;
    const { address, incarnation } = record;
    try {
      const response = await dissemination.request(address, 'identity');
      onResponse(response);
      return response.self.address === address;
    } catch (error) {
      this.#options.errors.reportIfBug('membership', error);
      if (!(error instanceof PeerError) || !error.refused) return false;
      // A new incarnation may have started meanwhile.
      const isSame = list.get(address) === record && record.incarnation === incarnation;
      if (isSame && record.lastSeen < startedAt) suspicion.connectionRefused(record);
      return false;
    }
  }

  #conclude(): void {
    const probe = this.#probe;
    if (probe === undefined) return;
    const { record, incarnation, isAcknowledged, hasResponded } = probe;
    if (isAcknowledged) this.#missingAcks = 0;
    else if (hasResponded || this.#hasResponded(probe)) this.#countMissingAck(record);
    else if (record.incarnation === incarnation) this.#options.suspicion.suspect(record);
  }

  #hasResponded({ isAcknowledged, record, startedAt }: Probe): boolean {
    return isAcknowledged || record.lastSeen >= startedAt;
  }

  #countMissingAck({ address }: MemberRecord): void {
    if (++this.#missingAcks !== MAX_MISSING_ACKS) return;
    const hint =
      'check whether a firewall blocks the port of peers.listen in either direction ' +
      '(with peers.transport: udp, open it for both TCP and UDP)';
    this.#options.logger.warn({ peer: address, hint }, 'peers: running peers do not answer pings');
  }

  /** Any message of the suspect ends the suspicion, so the sequence number is not needed. */
  #verifySuspect(): void {
    const { list, suspicion, random } = this.#options;
    const record = suspicion.nextToVerify();
    if (record !== undefined && random.below(list.present.size) < MAX_VERIFYING)
      this.#ping(record.address);
  }

  /** Without this, the two sides of a network partition would never rejoin. */
  #pingAbsent(): void {
    const record = this.#options.list.absent.next();
    if (record !== undefined && record.incarnation !== 0 && record.reported !== 'left')
      this.#ping(record.address);
  }

  acknowledged(from: Peer, sequence: number): void {
    // Even a late ack shows that messages pass in both directions.
    this.#missingAcks = 0;
    const probe = this.#probe;
    if (probe?.sequence === sequence && probe.record.address === from.address) {
      probe.isAcknowledged = true;
      return;
    }
    const relayed = this.#relayed.get(sequence);
    if (relayed?.target !== from.address) return;
    this.#relayed.delete(sequence);
    const { incarnation } = from;
    const { dissemination } = this.#options;
    dissemination.send(relayed.requester, {
      kind: 'relayed-ack',
      sequence: relayed.sequence,
      incarnation,
    });
  }

  relayedAck(sequence: number, incarnation: number): void {
    const probe = this.#probe;
    if (probe?.sequence === sequence && incarnation >= probe.incarnation)
      probe.isAcknowledged = true;
  }

  /** Pings `target` for another member. */
  pingFor(requester: Peer, target: string, sequence: number): void {
    const record = this.#options.list.get(target);
    if (record === undefined || record.incarnation === 0) return;
    const [oldest] = this.#relayed.keys();
    if (oldest !== undefined && this.#relayed.size >= MAX_RELAYED) this.#relayed.delete(oldest);
    this.#relayed.set(this.#ping(target), { target, requester: requester.address, sequence });
  }
}
