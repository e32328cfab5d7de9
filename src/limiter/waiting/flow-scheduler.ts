/** Decides which queued request of a limit is evaluated next, and what it must leave free. */
import assert from 'node:assert/strict';
import { BoundedCache } from '../../base/bounded-cache.ts';
import { detached } from '../../base/text/detached.ts';
import { TransientMap } from '../../base/transient-map.ts';
import type { FlowEntry, FlowKind } from './flow.ts';
import { byEviction, byService, Flow, stepsBelow } from './flow.ts';
import { Heap } from './heap.ts';
import { spareForSteps } from './spare-units.ts';
import { VirtualTime } from './virtual-time.ts';

/** While this many strangers are queued for a counter, none of them becomes known. */
const FLOOD_OF_STRANGERS = 8;
const MAX_KNOWN_CLIENTS = 100_000;
/** A backlog polls a rate this much later, so that light clients of other instances go first. */
const BACKLOG_DELAY_MS = 50;

type EntryState = 'queued' | 'inFlight';

/** What outlasts the flows of a client, or of all strangers. New flows start with it. */
interface ClientHistory {
  nextStart: number;
}

/** The flows of one counter. They exist while they have a request, queued or in flight. */
interface CounterFlows<Entry extends FlowEntry> {
  readonly byName: Map<string, Flow<Entry>>;
  /** The flows that have queued requests, in the order of service. */
  readonly queued: Heap<Flow<Entry>>;
  /** The number of queued requests of each client that has any, whatever their flows are. */
  readonly queuedByClient: Map<string, number>;
  /** The entries in the flows of strangers, by their client, who takes them along when known. */
  readonly strangers: Record<EntryState, Map<string, Set<Entry>>>;
}

/**
 * Fair queuing for all counters of one limit in this process. An entry passes through it like this:
 *
 *     enqueue ──▶ queued ── dispatch ──▶ in flight ── admit, if allowed ──▶ release
 *                   └─▶ remove
 *
 * The highest priority goes first, then the flow with the fewest permits, and then the flow with
 * the earliest finish in virtual time, so that flows alternate. Without `fair`, each priority has
 * one flow, which is served in the order of arrival.
 *
 * A large request for a rate lets smaller ones pass until it is due, and then holds them up until
 * it fits. If it leaves instead, its sender is set back, and cannot soon hold them up again.
 *
 * Instances do not share their queues. Instead, a request leaves as many permits free as its
 * client holds (A. Choudhury and E. Hahne, Dynamic Queue Length Thresholds for Shared-Memory Packet
 * Switches, 1998), and light clients find these permits at any instance.
 *
 * New addresses cost an attacker little, so all strangers share a flow. A client becomes known
 * when it is admitted while few strangers are queued. A flood from known clients is not stopped.
 *
 * Each operation takes O(log n) steps for n queued requests, and a request changes its flow at
 * most once. Apart from requests, only bounded caches of clients take memory.
 */
export class FlowScheduler<Entry extends FlowEntry> {
  readonly #counters = new TransientMap<string, CounterFlows<Entry>>();
  /** The flow of each entry, by its state. */
  readonly #flowOf = {
    queued: new Map<Entry, Flow<Entry>>(),
    // An application may never release a permit, which must not keep its request in memory.
    inFlight: new WeakMap<Entry, Flow<Entry>>(),
  };
  /** The flows of all counters that have queued requests. */
  readonly #evictable = new Heap<Flow<Entry>>(byEviction);
  readonly #knownClients = new BoundedCache<string, ClientHistory>(MAX_KNOWN_CLIENTS);
  readonly #strangers: ClientHistory = { nextStart: 0 };
  readonly #time = new VirtualTime();
  #queuedCalls = 0;

  /** The number of requests that are queued for any counter. */
  get size(): number {
    return this.#flowOf.queued.size;
  }

  /** The part of {@link size} that are calls of an application. */
  get queuedCalls(): number {
    return this.#queuedCalls;
  }

  /** Whether no request is queued, or in flight with a permit or for a limit with `fair`. */
  get isIdle(): boolean {
    return this.#counters.size === 0;
  }

  /** Queues a request. After a denial, it returns to the position that its arrival gives it. */
  enqueue(entry: Entry): void {
    if (!this.#flowOf.queued.has(entry)) this.#addToFlow(entry, 'queued');
  }

  /** Takes a request out of its queue, if it is queued. Its sender is not set back. */
  remove(entry: Entry): void {
    this.#removeFromFlow(entry, 'queued');
  }

  /**
   * Records that a request will never be admitted, because it has timed out, for example. If its
   * sender is first in the queue for a rate while another client waits, the sender is set back.
   *
   * @param wasHead whether the request has just been dispatched as the head of its queue
   */
  abandon(entry: Entry, wasHead: boolean): void {
    const { counter, client, hasPermits } = entry;
    if (hasPermits || client === undefined || !this.isContended(entry)) return;

    // Any request of the sender counts, because a backlog can replace its head before that leaves.
    const head = wasHead ? entry : this.headOf(counter);
    if (head?.client !== client) return;

    this.#time.setBack(client, head.cost);
    const flows = this.#flowsOf(head);
    const flow = flows.byName.get(flowNameOf(head, this.#kindOf(head)));
    if (flow !== undefined) this.#reorder(flows, flow);
  }

  /**
   * Records that the evaluation of a request begins, whether it was queued or not. Its permit
   * counts from now on, or each request of a burst would find that its client holds none.
   */
  dispatch(entry: Entry): void {
    assert(!this.#flowOf.inFlight.has(entry), 'a request has one evaluation at a time');
    // Without permits and without `fair`, a request in flight has no effect on other requests.
    if (entry.hasPermits || entry.client !== undefined) this.#addToFlow(entry, 'inFlight');
    this.remove(entry);
  }

  /** Records that a request in flight is allowed, which moves its flow behind the others. */
  admit(entry: Entry): void {
    if (entry.client === undefined) return;

    const flow = this.#flowOf.inFlight.get(entry);
    assert(flow !== undefined, 'only a request in flight can be admitted');

    const flows = this.#flowsOf(entry);
    if (this.size === 0) this.#time.catchUp();
    const otherFlows = flows.queued.size - (flow.length > 0 ? 1 : 0);
    const nextStart = this.#time.advance(entry.cost, entry.hasPermits ? 0 : otherFlows);
    flow.nextStart = nextStart;
    this.#reorder(flows, flow);

    const history = this.#knownClients.get(entry.client);
    if (history !== undefined) history.nextStart = nextStart;
    if (flow.kind !== 'strangers') return;

    this.#strangers.nextStart = nextStart;
    const isFlooded = flows.strangers.queued.size >= FLOOD_OF_STRANGERS;
    if (!isFlooded) this.#makeKnown(entry.client, flows, nextStart);
  }

  /** Records that a request was denied, or holds no permit anymore. Can be called again. */
  release(entry: Entry): void {
    this.#removeFromFlow(entry, 'inFlight');
  }

  /** Returns the queued request that should be evaluated next for a counter. */
  headOf(counter: string): Entry | undefined {
    return this.#counters.get(counter)?.queued.first?.head;
  }

  /** Whether a request of another client is queued for the counter of an entry. */
  isContended({ counter, client }: Entry): boolean {
    const clients = this.#counters.get(counter)?.queuedByClient;
    if (clients === undefined || client === undefined) return false;
    return clients.size > (clients.has(client) ? 1 : 0);
  }

  /** Returns the request to deny if too many wait: from the longest flow of the lowest priority. */
  victim(): Entry | undefined {
    return this.#evictable.first?.tail;
  }

  /** Returns the milliseconds by which a queued request should poll later than it could. */
  delayMsOf(entry: Entry): number {
    const isLate = !entry.hasPermits && this.#flowOf.queued.get(entry)?.hasBacklog;
    return isLate ? BACKLOG_DELAY_MS : 0;
  }

  /**
   * Returns the permits that must stay free if a request is dispatched now and gets a permit. They
   * are never all permits of the counter, and 0 for a rate.
   */
  spareOf(entry: Entry): number {
    const { hasPermits, capacity, counter, client, priority, highestPriority } = entry;
    if (!hasPermits) return 0;

    const flow = this.#counters.get(counter)?.byName.get(flowNameOf(entry, this.#kindOf(entry)));
    const forOtherClients = client === undefined || flow === undefined ? 0 : flow.inFlight;
    const steps = Math.max(0, stepsBelow(priority, highestPriority));
    const forHigherPriorities = spareForSteps(steps, capacity);
    return Math.max(0, Math.min(capacity - 1, forOtherClients + forHigherPriorities));
  }

  /** Remembers a stranger, and moves its requests to flows of its own. */
  #makeKnown(client: string, flows: CounterFlows<Entry>, nextStart: number): void {
    this.#knownClients.set(detached(client), { nextStart });

    for (const state of ['queued', 'inFlight'] as const) {
      const entries = [...(flows.strangers[state].get(client) ?? [])];
      for (const entry of entries) {
        this.#removeFromFlow(entry, state);
        this.#addToFlow(entry, state);
      }
    }
  }

  #addToFlow(entry: Entry, state: EntryState): void {
    const flows = this.#flowsOf(entry);
    const flow = this.#flowFor(entry, flows);

    this.#flowOf[state].set(entry, flow);
    if (state === 'queued') flow.add(entry);
    else flow.inFlight += 1;
    this.#reorder(flows, flow);
    if (state === 'queued') this.#countQueued(flows, entry, 1);

    if (entry.client !== undefined && flow.kind === 'strangers') {
      const entries = flows.strangers[state].get(entry.client) ?? new Set();
      flows.strangers[state].set(entry.client, entries.add(entry));
    }
  }

  #removeFromFlow(entry: Entry, state: EntryState): void {
    const flow = this.#flowOf[state].get(entry);
    if (flow === undefined) return;

    const flows = this.#flowsOf(entry);
    this.#flowOf[state].delete(entry);
    if (state === 'queued') flow.delete(entry);
    else flow.inFlight -= 1;
    this.#reorder(flows, flow);
    if (state === 'queued') this.#countQueued(flows, entry, -1);

    if (entry.client !== undefined && flow.kind === 'strangers') {
      const entries = flows.strangers[state].get(entry.client);
      entries?.delete(entry);
      if (entries?.size === 0) flows.strangers[state].delete(entry.client);
    }

    if (flow.length === 0 && flow.inFlight === 0) flows.byName.delete(flow.name);
    if (flows.byName.size === 0) this.#counters.delete(entry.counter);
  }

  #countQueued(flows: CounterFlows<Entry>, entry: Entry, change: 1 | -1): void {
    countClient(flows.queuedByClient, entry, change);
    if (entry.isCall) this.#queuedCalls += change;
  }

  /** Must follow each change of a flow. */
  #reorder(flows: CounterFlows<Entry>, flow: Flow<Entry>): void {
    flow.update();
    if (flow.length > 0) {
      flows.queued.put(flow);
      this.#evictable.put(flow);
    } else {
      flows.queued.delete(flow);
      this.#evictable.delete(flow);
    }
  }

  #flowsOf({ counter }: Entry): CounterFlows<Entry> {
    const existing = this.#counters.get(counter);
    if (existing !== undefined) return existing;

    const flows: CounterFlows<Entry> = {
      byName: new Map(),
      queued: new Heap<Flow<Entry>>(byService),
      queuedByClient: new Map(),
      strangers: { queued: new Map(), inFlight: new Map() },
    };
    this.#counters.set(counter, flows);
    return flows;
  }

  /** Returns the flow in which an entry belongs now, and creates it if necessary. */
  #flowFor(entry: Entry, flows: CounterFlows<Entry>): Flow<Entry> {
    const kind = this.#kindOf(entry);
    const name = flowNameOf(entry, kind);
    const existing = flows.byName.get(name);
    if (existing !== undefined) return existing;

    const history = entry.client === undefined ? undefined : this.#knownClients.get(entry.client);
    const { nextStart } = history ?? this.#strangers;
    const flow = new Flow<Entry>(name, kind, entry, this.#time, nextStart);
    flows.byName.set(name, flow);
    return flow;
  }

  #kindOf({ client }: Entry): FlowKind {
    if (client === undefined) return 'everybody';
    return this.#knownClients.get(client) === undefined ? 'strangers' : 'client';
  }
}

function countClient(counts: Map<string, number>, { client }: FlowEntry, change: number): void {
  if (client === undefined) return;

  const count = (counts.get(client) ?? 0) + change;
  if (count > 0) counts.set(client, count);
  else counts.delete(client);
}

function flowNameOf({ priority, client }: FlowEntry, kind: FlowKind): string {
  return kind === 'client' ? `${priority} client ${client}` : `${priority} ${kind}`;
}
