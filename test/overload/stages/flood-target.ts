/**
 * Floods one Sluice process, one cell after the other, and checks it from outside: by what /proc
 * says about it, and by how it serves a visitor. Nothing here knows what Sluice itself counts.
 */
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { Link } from '../../support/clients/hostile-link.ts';
import { bytesRead, cpuMs, residentMiB } from '../../support/machine/proc.ts';
import type { Setup } from './fixture.ts';
import { StageFixture } from './fixture.ts';
import type { Flood } from './floods.ts';
import type { FloodCell } from './sockets.ts';
import { enter } from './sockets.ts';
import { Visitor } from './visitor.ts';

export interface Bounds {
  /** The flood ends after this much input. */
  readonly inputMiB: number;
  /** The resident memory may exceed its lowest value by this much. */
  readonly growthMiB: number;
  /** Sluice may use this much CPU time during one request of the visitor. */
  readonly stallMs: number;
}

/** What has become of a flood that stays within the bounds. */
type Defense = 'closed' | 'blocked' | 'all read' | 'still read';
type Fault = 'loses the visitor' | 'holds memory' | 'stalls the visitor';

export interface FloodResult {
  readonly outcome: Defense | Fault;
  readonly isBounded: boolean;
  /** The outcome and the measurements, for a reader. */
  readonly summary: string;
}

const MIB = 2 ** 20;

/** A flood that Sluice keeps reading ends after this much CPU time. */
const FLOOD_CPU_MS = 300;
/** A flood gets this much CPU time once it has caused a quarter of the allowed growth. */
const SUSPECT_FLOOD_CPU_MS = 3_000;

/** A flood has stopped if Sluice reads at most `QUIET_BYTES` during `QUIET_VISITS` requests. */
const QUIET_VISITS = 12;
const QUIET_BYTES = 4_096;

/** The first batches are sent one by one, because most floods are closed after them. */
const SINGLE_BATCHES = 3;
/** Later writes are large, so that the speed of this process does not limit a stall. */
const LARGE_WRITE_BYTES = MIB / 2;

export class FloodTarget implements AsyncDisposable {
  readonly setup: Setup;
  readonly fixture: StageFixture;
  readonly visitor: Visitor;
  /** Growth counts from here, because memory that earlier cells have freed would hide it. */
  #lowestMiB = Infinity;

  private constructor(setup: Setup, fixture: StageFixture) {
    this.setup = setup;
    this.fixture = fixture;
    this.visitor = new Visitor(fixture);
  }

  static async start(setup: Setup): Promise<FloodTarget> {
    const target = new FloodTarget(setup, await StageFixture.start(setup));
    await target.visitor.waitForVisits(QUIET_VISITS);
    return target;
  }

  /** Floods until Sluice has defended itself or exceeds a bound. The flood reads nothing. */
  async flood(cell: FloodCell, bounds: Bounds): Promise<FloodResult> {
    const link = await enter(this.fixture, cell);
    link.tcp.pause();
    await this.visitor.waitForVisits(2);
    this.#lowestMiB = Math.min(this.#lowestMiB, residentMiB(this.fixture.pid));

    const sender = new Sender(link, cell.flood);
    const [result] = await Promise.all([
      this.#watch(link, sender, bounds).finally(() => link.close()),
      sender.send(bounds.inputMiB * MIB, this.visitor),
    ]);
    await this.visitor.waitForVisits(2);
    return result;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.visitor[Symbol.asyncDispose]();
    await this.fixture[Symbol.asyncDispose]();
  }

  async #watch(link: Link, sender: Sender, bounds: Bounds): Promise<FloodResult> {
    const start = this.#sample(sender);
    let lastProgress = start;

    for (;;) {
      // A stall can outlast the connection that has caused it, so the visitor has the last word.
      const isClosed = link.tcp.destroyed;
      await this.visitor.waitForVisits(isClosed ? 2 : 1);
      const now = this.#sample(sender);
      const isReading = now.readBytes - lastProgress.readBytes > QUIET_BYTES;
      if (isReading || now.sentBytes > lastProgress.sentBytes) lastProgress = now;

      const harm = this.#harm(start, now);
      const fault = faultOf(harm, bounds);
      const defense = isClosed ? 'closed' : defenseOf({ start, lastProgress, now }, bounds);
      const outcome = fault ?? defense;
      if (outcome === undefined) continue;

      const readMiB = (now.readBytes - start.readBytes) / MIB;
      const summary =
        `${outcome}: read ${readMiB.toFixed(2)} MiB, grew by ${harm.growthMiB.toFixed()} MiB, ` +
        `stalled for ${harm.stallMs.toFixed()} ms`;
      return { outcome, isBounded: fault === undefined, summary };
    }
  }

  #sample(sender: Sender): Sample {
    const { pid } = this.fixture;
    return {
      visits: this.visitor.visits.length,
      cpuMs: cpuMs(pid),
      residentMiB: residentMiB(pid),
      readBytes: bytesRead(pid),
      sentBytes: sender.sentBytes,
    };
  }

  #harm(start: Sample, now: Sample): Harm {
    const stalls = this.visitor.visits.slice(start.visits).map((visit) => visit.stallMs);
    return {
      isServed: this.visitor.isServed,
      growthMiB: now.residentMiB - this.#lowestMiB,
      stallMs: Math.max(0, ...stalls),
    };
  }
}

/** The totals of Sluice, the visitor and the sender at one moment. */
interface Sample {
  readonly visits: number;
  readonly cpuMs: number;
  readonly residentMiB: number;
  readonly readBytes: number;
  readonly sentBytes: number;
}

interface Harm {
  readonly isServed: boolean;
  readonly growthMiB: number;
  readonly stallMs: number;
}

function faultOf({ isServed, growthMiB, stallMs }: Harm, bounds: Bounds): Fault | undefined {
  if (!isServed) return 'loses the visitor';
  if (growthMiB > bounds.growthMiB) return 'holds memory';
  if (stallMs > bounds.stallMs) return 'stalls the visitor';
  return undefined;
}

/** Checks a flood on an open connection. Returns `undefined` if the flood has to go on. */
function defenseOf(
  { start, lastProgress, now }: Record<'start' | 'lastProgress' | 'now', Sample>,
  bounds: Bounds,
): Defense | undefined {
  const isSuspect = now.residentMiB - start.residentMiB > bounds.growthMiB / 4;
  const budgetMs = isSuspect ? SUSPECT_FLOOD_CPU_MS : FLOOD_CPU_MS;
  if (now.cpuMs - start.cpuMs > budgetMs) return 'still read';

  if (now.visits - lastProgress.visits < QUIET_VISITS) return undefined;
  return now.sentBytes < bounds.inputMiB * MIB ? 'blocked' : 'all read';
}

/** Writes a flood to a link, as fast as the kernel takes it. */
export class Sender {
  sentBytes = 0;
  readonly #link: Link;
  readonly #flood: Flood;
  #batches = 0;

  constructor(link: Link, flood: Flood) {
    this.#link = link;
    this.#flood = flood;
  }

  /** Returns the next batches of the flood, which have at least `minBytes` together. */
  take(minBytes: number): Buffer {
    const batches = [];
    for (let size = 0; size < minBytes; ) {
      const batch = this.#flood(this.#link, this.#batches++);
      batches.push(batch);
      size += batch.length;
    }
    return Buffer.concat(batches);
  }

  /** Sends until `maxBytes` are sent or the link is closed. */
  async send(maxBytes: number, visitor: Visitor): Promise<void> {
    const { tcp } = this.#link;
    while (this.sentBytes < maxBytes && !tcp.destroyed) {
      const isSingle = this.#batches < SINGLE_BATCHES;
      const chunk = this.take(isSingle ? 1 : LARGE_WRITE_BYTES);
      await new Promise((resolve) => tcp.write(chunk, resolve));
      this.sentBytes += chunk.length;
      await (isSingle ? visitor.waitForVisits(2) : nextIteration());
    }
  }
}
