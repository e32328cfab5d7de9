/** Instances whose leaders decide, with real sockets and the shipped membership. */
import type { Policy } from '../../../../src/algorithms/policy.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { hash, mix } from '../../../../src/base/hash.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { systemRandom } from '../../../../src/base/random.ts';
import type { FailurePolicy } from '../../../../src/base/vocabulary/limit-options.ts';
import type { Telemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { LeaderSharing } from '../../../../src/extensions/peers/leaders/leader-sharing.ts';
import { partitionOf } from '../../../../src/extensions/peers/leaders/ledger.ts';
import { PARTITIONS } from '../../../../src/extensions/peers/leaders/wire/messages.ts';
import { Swim } from '../../../../src/extensions/peers/membership/swim.ts';
import { Messenger } from '../../../../src/extensions/peers/wire/messenger.ts';
import { CounterMemory } from '../../../../src/sharing/counter-map.ts';
import type { Reservation } from '../../../../src/sharing/strategy.ts';
import { check } from '../../../support/conformance/strategy.ts';
import { network } from '../../../support/peers/networks.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import { eventually } from '../../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../../support/time/patience.ts';

export interface LeaderInstance {
  readonly address: string;
  readonly sharing: LeaderSharing;
  /** Sends any text to a peer, as a message between leaders. */
  send(to: string, text: string): void;
  /** Sets whether the answers of the instance are lost. It still executes the calls. */
  loseAnswers(isLosing: boolean): void;
  /** Ends like a process that gets SIGTERM. */
  stop(): Promise<void>;
  /** Cuts the instance off, as if its process had received SIGKILL. */
  crash(): Promise<void>;
}

interface Options {
  /** `peers.timeout`. Set it only if a fallback is the subject. */
  readonly timeoutMs?: number;
  readonly telemetry?: Telemetry;
}

export async function startLeader(
  peers: readonly LeaderInstance[],
  { timeoutMs = PATIENCE_MS, telemetry = silentTelemetry }: Options = {},
): Promise<LeaderInstance> {
  const { transport, address } = await network('tcp').create();
  await transport.start();
  const self = { address: address(), incarnation: systemClock.now() };
  const common = {
    clock: systemClock,
    random: systemRandom,
    telemetry,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
  };
  const messenger = new Messenger({
    ...common,
    self,
    secrets: ['a secret that is only used in tests'],
    transport,
  });
  const membership = new Swim({ ...common, self, channel: messenger.channel('membership') });
  messenger.onReceived((from, hasConnected) => membership.receivedFrom(from, hasConnected));
  const channel = messenger.channel('random-leaders');
  let losesAnswers = false;
  const sharing = new LeaderSharing({
    ...common,
    sharing: 'random-leaders',
    channel: {
      ...channel,
      send(to, payload) {
        const isAnswer = Buffer.from(payload).toString().startsWith('["call"');
        if (!losesAnswers || !isAnswer) channel.send(to, payload);
      },
    },
    membership,
    candidates: undefined,
    maxKeys: 10_000,
    memory: new CounterMemory(100_000_000),
    timeoutMs,
    liveProcesses: () => membership.peers.length + 1,
  });
  membership.start();
  if (peers.length > 0) {
    membership.discovered(peers.map((peer) => peer.address));
    await membership.joined(2_000);
  }
  await sharing.leadership.start();
  await sharing.strategy.start();
  return {
    address: self.address,
    sharing,
    send: (to, text) => channel.send(to, Buffer.from(text)),
    loseAnswers: (isLosing) => {
      losesAnswers = isLosing;
    },
    stop: async () => {
      await sharing.strategy.close();
      membership.stop();
      await sharing.close();
      await transport.stop();
    },
    crash: async () => {
      await transport.stop();
      membership.stop();
    },
  };
}

/** Starts instances. Resolves when each holds the partitions that it should lead. */
export async function startLeaders(count: number, options?: Options): Promise<LeaderInstance[]> {
  const all: LeaderInstance[] = [];
  for (let i = 0; i < count; i++) all.push(await startLeader(all, options));
  await eventually('each instance leads its partitions', () => areSettled(all));
  return all;
}

/** Whether each partition is held by the instance with the highest weight, and by no other. */
export function areSettled(all: readonly LeaderInstance[]): boolean {
  return Array.from({ length: PARTITIONS }, (_, partition) => partition).every((partition) => {
    const weightOf = ({ address }: LeaderInstance): number => mix(hash(address, 0), partition);
    const leader = all.reduce((best, each) => (weightOf(each) > weightOf(best) ? each : best));
    return all.every((each) => each.sharing.leadership.leads(partition) === (each === leader));
  });
}

export const TEN_A_DAY: Policy = {
  algorithm: 'sliding-window',
  limit: 10,
  windowMs: 86_400_000,
};

/** A counter on which `leader` decides. */
export function counterOn(leader: LeaderInstance, name: string): string {
  for (let n = 0; ; n++) {
    const counter = `limit:s:${name}${n}`;
    if (leader.sharing.leadership.leads(partitionOf(counter))) return counter;
  }
}

/** Asks an instance for one unit of a counter with the policy {@link TEN_A_DAY}. */
export async function use(
  { sharing }: LeaderInstance,
  counter: string,
  onFailure: FailurePolicy = 'local',
): Promise<Reservation> {
  return sharing.strategy.reserve([check(TEN_A_DAY, { counter, onFailure })]);
}
