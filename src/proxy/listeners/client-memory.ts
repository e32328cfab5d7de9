/** Says which connections and calls give up their memory when the memory of clients is full. */
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { Telemetry } from '../../base/vocabulary/telemetry.ts';
import type { ClientConnection } from '../../http/connections/client-connection.ts';
import { ConnectionMemory } from '../../overload/connection-memory.ts';
import { LoadShedder } from '../../overload/load-shedder.ts';
import type { MemoryGauge } from '../../overload/memory-gauge.ts';
import type { AbandonedCall } from '../forwarding/abandoned-call.ts';
import type { Service } from '../service.ts';
import { refuseForMemory } from '../service.ts';
import type { OpenConnections } from './open-connections.ts';

/** What the defenses of the memory need from the instance that runs them. */
export interface ClientMemoryDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly telemetry: Telemetry;
  /** Maximum memory of all client connections together. */
  readonly connectionBytes: number;
  /** Measures the memory of the process. Without it, only estimates bound the memory. */
  readonly gauge?: MemoryGauge | undefined;
}

/** Connects the two defenses of the memory in `overload/` to what the clients of a gateway hold. */
export class ClientMemory {
  readonly #connections: OpenConnections;
  /** The calls that continue without their connection. */
  readonly abandonedCalls = new Set<AbandonedCall>();
  /** Bounds the memory by the estimates of its holders. */
  readonly estimates: ConnectionMemory;
  /** Refuses and evicts if the measured memory is nearly full. It needs a gauge. */
  readonly shedder: LoadShedder | undefined;

  /** `coarseNow` returns the time of the last tick, in monotonic milliseconds. */
  constructor(deps: ClientMemoryDeps, connections: OpenConnections, coarseNow: () => number) {
    this.#connections = connections;
    const holders = { [Symbol.iterator]: () => this.#holdersOfMemory() };
    this.estimates = new ConnectionMemory(deps.connectionBytes, holders, deps.telemetry, {
      now: coarseNow,
      // A request to a service may not have the time for a new connection.
      isSpared: (connection) => connections.isOfService(connection),
      onChecked: () => this.shedder?.measure(),
      // A closed socket keeps its buffers until the iteration ends. In that time, each of the other
      // connections could fill its own buffers, and be evicted without effect.
      onEvicted: (address) => connections.pauseAddress(address),
    });
    const { gauge } = deps;
    this.shedder =
      gauge &&
      new LoadShedder({
        ...deps,
        gauge,
        evict: (share) => this.#evict(share),
        evictIdle: () => this.estimates.evictIdle(this.#sheddableConnections()),
      });
  }

  /**
   * Keeps the data that the process has loaded from causing refusals. It does nothing while clients
   * hold much memory, because the measurement cannot distinguish their memory from that data.
   */
  acceptLoadedData(): void {
    this.estimates.check();
    if (this.estimates.isPlentiful) this.shedder?.acceptAsBaseline();
  }

  /** Lists the client connections, and the requests that continue without their connection. */
  *#holdersOfMemory(): Generator<ClientConnection | AbandonedCall> {
    yield* this.#connections.all;
    yield* this.abandonedCalls;
  }

  /**
   * Lists the connections that load shedding may close. The connections of services stay open,
   * because a proxy may allow a request if its connection to Sluice fails.
   */
  #sheddableConnections(): ClientConnection[] {
    return [...this.#connections.all].filter((each) => !this.#connections.isOfService(each));
  }

  /** Evicts a share of what clients hold. */
  #evict(share: number): number {
    // The waits for the usage of LLM calls go last, because invoices depend on them.
    const calls = [...this.abandonedCalls].filter(({ isForHeader }) => share >= 1 || isForHeader);
    return this.estimates.evictShare(share, [...this.#sheddableConnections(), ...calls]);
  }

  /** Returns a service that answers with a 503 while the requests of all clients are refused. */
  withShedding(service: Service): Service {
    const shedder = this.shedder;
    if (shedder === undefined) return service;
    return (request, client, respond) => {
      const isRefused = shedder.onRequest() && shedder.refuses(undefined);
      return (isRefused ? refuseForMemory : service)(request, client, respond);
    };
  }
}
