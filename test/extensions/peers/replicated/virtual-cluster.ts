/** Simulates instances with one sharing strategy, on a virtual network. */
import type { Telemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../../src/base/vocabulary/telemetry.ts';
import { GossipStrategy } from '../../../../src/extensions/peers/replicated/gossip-strategy.ts';
import { MeshStrategy } from '../../../../src/extensions/peers/replicated/mesh-strategy.ts';
import type {
  ReplicatedOptions,
  ReplicatedStrategy,
} from '../../../../src/extensions/peers/replicated/replicated-strategy.ts';
import type { Check } from '../../../../src/sharing/strategy.ts';
import type { NetHost } from '../../../support/stand-ins/peer-net.ts';
import { CODEC, PeerNet, settle } from '../../../support/stand-ins/peer-net.ts';

export const INTERVAL = 100;

export type Make = (options: ReplicatedOptions) => ReplicatedStrategy;

export const mesh: Make = (options) => new MeshStrategy(options);
export const gossip: Make = (options) => new GossipStrategy({ ...options, fanout: 3 });

export interface FleetInstance {
  readonly host: NetHost;
  readonly strategy: ReplicatedStrategy;
}

export class ReplicatedFleet {
  readonly net: PeerNet;
  readonly #make: Make;
  readonly #telemetry: Telemetry;
  readonly instances: FleetInstance[] = [];

  constructor(make: Make, telemetry: Partial<Telemetry> = {}, seed = 1) {
    this.net = new PeerNet(seed);
    this.#make = make;
    this.#telemetry = { ...silentTelemetry, ...telemetry };
  }

  add(address: string, incarnation = 1): FleetInstance {
    const host = this.net.host(address, incarnation);
    const { clock, random } = this.net;
    const strategy = this.#make({
      clock,
      random,
      channel: host.channel,
      membership: host.membership,
      telemetry: this.#telemetry,
      codec: CODEC,
      intervalMs: INTERVAL,
      maxKeys: 10_000,
    });
    const entry = { host, strategy };
    this.instances.push(entry);
    return entry;
  }

  /** Makes all instances visible to each other. */
  meet(): void {
    this.net.meet(...this.instances.map(({ host }) => host));
  }

  /** Starts the given number of instances, all visible to each other. */
  async start(instances: number): Promise<void> {
    for (let i = 0; i < instances; i++) this.add(`h${i}:1`);
    this.meet();
    await this.startAll(this.instances);
  }

  async startAll(instances: readonly FleetInstance[]): Promise<void> {
    const started = Promise.all(instances.map(({ strategy }) => strategy.start()));
    await this.net.advance(1_200);
    await started;
    this.net.takeSent();
  }

  at(index: number): FleetInstance {
    const found = this.instances[index];
    if (found === undefined) throw new RangeError(`no instance ${index}`);
    return found;
  }

  check(index: number, check: Check): boolean {
    return this.at(index).strategy.reserve([check]).allowed;
  }

  async remaining(index: number, check: Check): Promise<number> {
    return (await this.at(index).strategy.peek(check)).remaining;
  }

  /** Stops an instance without a goodbye message. */
  kill(index: number): void {
    this.at(index).host.stopReceiving();
    void this.at(index).strategy.close();
    this.net.takeSent();
  }

  async close(): Promise<void> {
    for (const { strategy } of this.instances) await strategy.close();
    await settle();
  }
}
