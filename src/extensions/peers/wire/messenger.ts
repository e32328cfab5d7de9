/**
 * Gives each part of Sluice an encrypted channel to its peers. The parts, such as membership,
 * records and the sharing strategies, share one transport, so each message names its part: the
 * subject. The envelope around a message names its sender, and proves that it is authentic.
 */
import type { Clock } from '../../../base/clock.ts';
import { PeerError, WireError } from '../../../base/errors.ts';
import { LogThrottle } from '../../../base/log-throttle.ts';
import type { ErrorLog, Logger } from '../../../base/logger.ts';
import type { PeerTraffic, Telemetry } from '../../../base/vocabulary/telemetry.ts';
import type { Channel, Peer, Receiver } from '../peer.ts';
import type { Mismatch, Transport } from '../transport/transport.ts';
import type { EnvelopeKind, Opened, Rejected } from './envelope.ts';
import { Envelope, envelopeBytes } from './envelope.ts';
import { PeerClocks } from './peer-clocks.ts';
import { SUBJECTS } from './subjects.ts';

function needsAddress(subject: number, kind: EnvelopeKind): boolean {
  return SUBJECTS[subject]?.addressed.includes(kind) === true;
}

/** A sealed message contains the time, so it is not reused for longer than this. */
const REUSE_MS = 1_000;
const WARN_EVERY_MS = 60_000;
/** An instance repeats its request to a listed address within this time. */
const DUPLICATE_MS = 15_000;
const MISMATCH_WARNINGS: Readonly<Record<Mismatch, { message: string; hint: string }>> = {
  version: {
    message: 'peers: a peer uses a different message format, so messages are rejected',
    hint:
      'limits and records are not shared with that peer; run the same version of Sluice on all ' +
      'instances, and follow the upgrade steps in CHANGELOG.md',
  },
  unauthenticated: {
    message: 'peers: a peer has a different secret, so limits and records are not shared with it',
    hint:
      'stop the rollout if peers.secret has changed, ' +
      'and follow docs/guides/rotate-secrets.md#peer-secret; if the peer belongs to another ' +
      'application, give each application its own keyPrefix in etcd or Redis',
  },
};

/** The settings and dependencies of {@link Messenger}. */
export interface MessengerOptions {
  readonly self: Peer;
  /** The first secret encrypts, and all are accepted. */
  readonly secrets: readonly string[];
  /** Started separately. */
  readonly transport: Transport;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, 'peerMessage' | 'peerMessageRejected'>;
  readonly logger: Logger;
  readonly errors: ErrorLog;
}

/**
 * Sends and receives the messages of all subjects over one transport. Seals and opens them,
 * passes each to the receiver of its subject, and counts messages and bytes, including envelope and
 * framing.
 */
export class Messenger {
  readonly clocks: PeerClocks;
  readonly #options: MessengerOptions;
  readonly #envelope: Envelope;
  readonly #receivers = new Map<number, Receiver>();
  #onReceived: (from: Peer, hasConnected: boolean) => void = () => {};
  readonly #warnings: LogThrottle;
  /** The monotonic time of the last message from another process with this instance's address. */
  #duplicateSeenAt = Number.NEGATIVE_INFINITY;
  #forgeries = 0;

  constructor(options: MessengerOptions) {
    this.#options = options;
    this.#warnings = new LogThrottle(options.clock, { intervalMs: WARN_EVERY_MS });
    this.#envelope = new Envelope(options.self, options.secrets, options.clock);
    this.clocks = new PeerClocks(options.clock, options.logger);
    options.transport.receive({
      hello: () => this.#envelope.seal('hello', 0, new Uint8Array()).bytes,
      admit: (bytes) => this.#admit(bytes),
      refused: (address, mismatch) => this.#warnOfMismatch(address, mismatch),
      message: (bytes) => this.#receive(bytes),
      request: (bytes) => this.#respond(bytes),
      countForgeries: () => this.#forgeries,
    });
  }

  /** Whether another process has recently sent a message under the address of this instance. */
  get isAddressTaken(): boolean {
    return this.#options.clock.monotonic() - this.#duplicateSeenAt < DUPLICATE_MS;
  }

  /**
   * Sets the listener that is called for each authentic message, request and response of a peer,
   * before its receiver. `hasConnected`: it is not a response.
   */
  onReceived(listener: (from: Peer, hasConnected: boolean) => void): void {
    this.#onReceived = listener;
  }

  /** Replaces the secrets. Connections stay open, because each message is verified. */
  useSecrets(secrets: readonly string[]): void {
    this.#envelope.useSecrets(secrets);
  }

  /** Call it once per subject. */
  channel(traffic: PeerTraffic): Channel {
    const subject = SUBJECTS.findIndex((each) => each?.traffic === traffic);
    const isAddressed = needsAddress(subject, 'message');
    const { self, transport, clock } = this.#options;
    const maxPayload = transport.maxMessage - envelopeBytes(self);
    const sealed = new SealedMessages();
    return {
      maxPayload,
      maxRequest: transport.maxRequest - envelopeBytes(self),
      send: (to, payload) => {
        if (payload.length > maxPayload)
          throw new RangeError(`a message of ${payload.length} bytes is too large`);
        const seal = (): Buffer =>
          this.#envelope.seal('message', subject, payload, isAddressed ? to : undefined).bytes;
        const bytes = isAddressed ? seal() : sealed.get(to, payload, clock.monotonic(), seal);
        this.#count(traffic, 'sent', bytes.length + transport.framing.message);
        transport.send(to, bytes);
      },
      request: (to, payload) => this.#request(to, subject, traffic, payload),
      receive: (receiver) => this.#receivers.set(subject, receiver),
    };
  }

  async #request(
    to: string,
    subject: number,
    traffic: PeerTraffic,
    payload: Uint8Array,
  ): Promise<Uint8Array> {
    const { transport } = this.#options;
    const receiver = needsAddress(subject, 'request') ? to : undefined;
    const request = this.#envelope.seal('request', subject, payload, receiver);
    this.#count(traffic, 'sent', request.bytes.length + transport.framing.request);
    const bytes = await transport.request(to, request.bytes);
    const response = this.#accept(this.#envelope.openResponse(bytes, request), 'response');
    if (response === undefined)
      throw new PeerError(`request to ${to} failed: the response is not authentic`, false);
    this.#count(traffic, 'received', bytes.length + transport.framing.request);
    return response.payload;
  }

  #admit(hello: Uint8Array): string | Pick<Rejected, 'rejected'> {
    const result = this.#envelope.open(hello);
    const opened = this.#accept(result, 'hello');
    if (opened !== undefined) return opened.from.address;
    return 'rejected' in result ? result : { rejected: 'malformed' };
  }

  #receive(bytes: Uint8Array): void {
    const opened = this.#accept(this.#envelope.open(bytes), 'message');
    if (opened === undefined) return;
    const receiver = this.#receiverOf(
      opened,
      bytes.length + this.#options.transport.framing.message,
    );
    if (receiver !== undefined)
      this.#guard(opened, () => receiver.message(opened.from, opened.payload));
  }

  #respond(bytes: Uint8Array): Uint8Array | undefined {
    const { framing } = this.#options.transport;
    const opened = this.#accept(this.#envelope.open(bytes), 'request');
    if (opened === undefined) return undefined;
    const receiver = this.#receiverOf(opened, bytes.length + framing.request);
    const payload =
      receiver && this.#guard(opened, () => receiver.request(opened.from, opened.payload));
    const traffic = SUBJECTS[opened.subject]?.traffic;
    if (payload === undefined || traffic === undefined) return undefined;
    const response = this.#envelope.sealResponse(opened, payload).bytes;
    this.#count(traffic, 'sent', response.length + framing.request);
    return response;
  }

  /** Returns what was opened if it is of the expected kind. Counts everything else. */
  #accept(result: Opened | Rejected, kind: Opened['kind']): Opened | undefined {
    const { telemetry, self } = this.#options;
    if (kind !== 'response') this.#noteDuplicate(result);
    if ('rejected' in result) {
      if (result.rejected === 'unauthenticated') this.#forgeries++;
      telemetry.peerMessageRejected(result.rejected);
      this.#warn(result);
      return undefined;
    }
    if (result.kind !== kind) {
      telemetry.peerMessageRejected('malformed');
      return undefined;
    }
    if (!result.isAddressed && needsAddress(result.subject, kind)) {
      telemetry.peerMessageRejected('unauthenticated');
      return undefined;
    }
    if (result.from.address !== self.address) {
      this.clocks.received(result.from.address, result.time);
      this.#onReceived(result.from, kind !== 'response');
    }
    return result;
  }

  /** An old message may be from a predecessor of this process, so it does not count. */
  #noteDuplicate(result: Opened | Rejected): void {
    const { self, clock } = this.#options;
    const { from } = result;
    if (from?.address !== self.address || from.incarnation === self.incarnation) return;
    if ('rejected' in result && result.rejected === 'clock') return;
    this.#duplicateSeenAt = clock.monotonic();
  }

  #receiverOf({ subject }: Opened, bytes: number): Receiver | undefined {
    const traffic = SUBJECTS[subject]?.traffic;
    const receiver = this.#receivers.get(subject);
    if (traffic === undefined || receiver === undefined) {
      // The peer has another version or other limits, as during a rollout.
      this.#options.telemetry.peerMessageRejected('version');
      return undefined;
    }
    this.#count(traffic, 'received', bytes);
    return receiver;
  }

  /** Catches all errors of a receiver, so that no message can end the process. */
  #guard<T>({ from, subject }: Opened, receive: () => T): T | undefined {
    try {
      return receive();
    } catch (error) {
      this.#options.telemetry.peerMessageRejected('malformed');
      if (error instanceof WireError) {
        // The message is authentic, so another version of Sluice has written it.
        this.#warnOfMismatch(from.address, 'version');
      } else {
        const fields = { peer: from.address, subject: SUBJECTS[subject]?.traffic };
        this.#options.errors.report('peers', error, fields);
      }
      return undefined;
    }
  }

  #count(traffic: PeerTraffic, direction: 'sent' | 'received', bytes: number): void {
    this.#options.telemetry.peerMessage(traffic, direction, bytes);
  }

  /** Logs each kind of mismatch at most once a minute, because strangers can cause them. */
  #warnOfMismatch(peer: string, mismatch: Mismatch): void {
    if (!this.#warnings.tryAcquire(mismatch)) return;
    const { message, hint } = MISMATCH_WARNINGS[mismatch];
    this.#options.logger.warn({ peer, hint }, message);
  }

  /**
   * Logs errors that an operator must fix, at most once a minute. Other rejections are only
   * counted.
   */
  #warn({ rejected, from }: Rejected): void {
    const { self, logger } = this.#options;
    if (from === undefined) return;
    const isDuplicate = from.address === self.address && from.incarnation > self.incarnation;
    if (rejected !== 'clock' && !isDuplicate) return;
    if (!this.#warnings.tryAcquire('rejection')) return;

    const message = isDuplicate
      ? 'peers: another instance uses the same address as this instance; set a different ' +
        'peers.advertise on each instance'
      : 'peers: rejecting messages that seem to arrive more than 10 s late or early; check ' +
        'both instances for a pause, a lack of CPU, or clocks that differ';
    logger.warn({ peer: from.address }, message);
  }
}

/** Seals a payload once for all receivers. */
class SealedMessages {
  readonly #sealed = new WeakMap<Uint8Array, { bytes: Buffer; at: number; sentTo: Set<string> }>();

  /** Each receiver gets the same bytes only once, because it would reject them as a replay. */
  get(to: string, payload: Uint8Array, now: number, seal: () => Buffer): Buffer {
    const known = this.#sealed.get(payload);
    if (known !== undefined && now - known.at < REUSE_MS && !known.sentTo.has(to)) {
      known.sentTo.add(to);
      return known.bytes;
    }
    const bytes = seal();
    this.#sealed.set(payload, { bytes, at: now, sentTo: new Set([to]) });
    return bytes;
  }
}
