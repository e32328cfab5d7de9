/** Compares what has happened to each request with the faults that were injected. */

import type { FaultFixture } from './fixture.ts';
import type { ThrownFault } from './preload.ts';
import type { Visit } from './traffic.ts';
import type { Arrival } from './upstream.ts';

/** The statuses with which Sluice reports a bug, or a failure of an upstream. */
const FAILURE_STATUSES: ReadonlySet<number> = new Set([500, 502, 504]);

export class Checker {
  readonly #fixture: FaultFixture;
  readonly #visits: readonly Visit[];
  readonly #faults: readonly ThrownFault[];

  constructor(fixture: FaultFixture, visits: readonly Visit[], faults: readonly ThrownFault[]) {
    this.#fixture = fixture;
    this.#visits = visits;
    this.#faults = faults;
  }

  /** Returns one description for each broken promise. */
  violations(): string[] {
    const found: string[] = [];
    for (const visit of this.#visits) {
      const problem = this.#problemOf(visit);
      if (problem !== undefined) found.push(`${problem}: ${this.describe(visit)}`);
    }
    for (const visit of this.#unexplainedFailures())
      found.push(`failed without a fault on its connections: ${this.describe(visit)}`);
    return found;
  }

  /** The requests that did not use a failed connection, and have got the correct response. */
  get undisturbed(): readonly Visit[] {
    return this.#visits.filter((visit) => isCorrect(visit) && this.#faultsOn(visit).length === 0);
  }

  /** Describes a request, with the faults on its connections, or else with recent faults. */
  describe(visit: Visit): string {
    const { client, method, path, reply, endedAt } = visit;
    const result =
      reply && `${reply.status}, ${reply.end}, ${JSON.stringify(reply.body.slice(0, 200))}`;
    const own = this.#faultsOn(visit);
    const shown = own.length > 0 ? own : this.#faults.filter(({ at }) => at < endedAt).slice(-3);
    const label = own.length > 0 ? 'its fault' : 'a recent fault';
    const lines = shown.map(({ call }) => `\n    ${label}: ${call}`);
    return `${client} ${method} ${path} (${result ?? 'no reply'})${lines.join('')}`;
  }

  /** Returns what no fault can excuse. */
  #problemOf(visit: Visit): string | undefined {
    if (visit.method === 'POST' && this.#arrivalsOf(visit).length > 1) return 'executed twice';
    if (!isCorrect(visit) && !isCleanFailure(visit)) return 'wrong response';
    if (this.#reusesFailedConnection(visit)) return 'served on a connection that had failed';
    return undefined;
  }

  #reusesFailedConnection(visit: Visit): boolean {
    const arrivals = this.#arrivalsOf(visit);
    return this.#faults.some(({ connection: { name }, at }) => {
      if (at > visit.startedAt) return false;
      if (name === visit.link.name) return at > visit.link.openedAt && arrivals.length > 0;
      // A later connection can have the same ports.
      return arrivals.some(({ connection, acceptedAt }) => connection === name && acceptedAt < at);
    });
  }

  /** Returns the requests that have failed although their connections had no fault. */
  #unexplainedFailures(): Visit[] {
    const failed = this.#visits.filter(
      (visit) => visit.expected !== 'failure' && !isCorrect(visit),
    );
    const spent = new Set<ThrownFault>();
    return failed
      .toSorted((a, b) => a.endedAt - b.endedAt)
      .filter((visit) => this.#faultsOn(visit).length === 0)
      .filter((visit) => !this.#wasLostOnTheWay(visit, spent));
  }

  /**
   * Returns the faults on the client connection of a request, and on its upstream connections.
   * HTTP/1.1 can only abort a response by closing the connection, so pipelined requests also share
   * the faults on each other's upstream connections.
   */
  #faultsOn(visit: Visit): ThrownFault[] {
    const isPipelined = visit.client === 'pipelining';
    const group = isPipelined ? this.#visits.filter(({ link }) => link === visit.link) : [visit];
    const arrivals = group.flatMap((each) => this.#arrivalsOf(each));
    const names = [visit.link.name, ...arrivals.map(({ connection }) => connection)];
    return this.#faults.filter(
      ({ connection: { name }, at }) =>
        name !== undefined &&
        names.includes(name) &&
        at > visit.link.openedAt &&
        at < visit.endedAt,
    );
  }

  /**
   * If a request never reaches its upstream, nobody outside of Sluice knows which connection it was
   * meant for. Any fault on a connection to that upstream can then explain its failure. With
   * HTTP/1.1, a fault explains only one failure, and is added to `spent`.
   */
  #wasLostOnTheWay(visit: Visit, spent: Set<ThrownFault>): boolean {
    const { route, startedAt, endedAt } = visit;
    if (route === undefined || this.#arrivalsOf(visit).length > 0) return false;

    const { endpoint } = this.#fixture.upstreamOf(route);
    const fault = this.#faults.find(
      (each) =>
        each.connection.endpoint === endpoint &&
        each.at > startedAt &&
        each.at < endedAt &&
        !spent.has(each),
    );
    if (fault !== undefined && route !== 'http2') spent.add(fault);
    return fault !== undefined;
  }

  #arrivalsOf({ route, id }: Visit): readonly Arrival[] {
    return (route && this.#fixture.upstreamOf(route).arrivals.get(id)) ?? [];
  }
}

function isCorrect({ expected, reply }: Visit): boolean {
  if (expected === 'failure' || reply === undefined || reply.end === 'broken') return false;
  return reply.status === expected.status && reply.body === (expected.body ?? reply.body);
}

/** Whether the client can see that its request has failed, and has got no bytes that are wrong. */
function isCleanFailure({ expected, reply }: Visit): boolean {
  if (reply === undefined) return false;
  if (reply.status === 0 || FAILURE_STATUSES.has(reply.status)) return true;
  if (reply.end === 'complete') return false;
  if (expected === 'failure') return reply.status === 200;
  return reply.status === expected.status && (expected.body ?? reply.body).startsWith(reply.body);
}
