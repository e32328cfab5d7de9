/** The clients of the fault test, and the number of requests that the guarantees allow them. */
import type { HostedInstance } from './instance.ts';
import { QUOTA } from './instance.ts';
import type { ScheduleStep } from './schedule.ts';
import { GATEWAYS } from './schedule.ts';

/** After these faults alone, Redis still has every write that it has confirmed. */
const LOSSLESS_FAULTS: ReadonlySet<ScheduleStep['kind']> = new Set([
  'cut',
  'heal-network',
  'dns-outage',
  'freeze-gateway',
  'restart-gateway',
  'idle-gateway',
  'kill-connections',
  'flush-scripts',
  'fill-memory',
  'change-password',
  'handover',
  'reshard',
]);

/** What one gateway may allow on its own with `onFailure: local`. */
const LOCAL_SHARE = Math.ceil(QUOTA / GATEWAYS.length);

export interface ClientOptions {
  readonly key: string;
  readonly limit: 'deny' | 'local';
  /** A busy client sends requests during the faults, and a resting client does not. */
  readonly activity: 'busy' | 'resting';
}

/** Sends requests with one key to the gateways in round-robin order, and counts the responses. */
export class QuotaClient {
  readonly options: ClientOptions;
  readonly #instances: readonly HostedInstance[];
  readonly #statuses: (number | undefined)[] = [];

  constructor(instances: readonly HostedInstance[], options: ClientOptions) {
    this.options = options;
    this.#instances = instances;
  }

  get allowed(): number {
    return this.#count(200);
  }

  /** Sends requests one after the other. Skips the gateways that get no traffic. */
  async send(count: number): Promise<void> {
    for (let sent = 0; sent < count; sent++) {
      const available = this.#instances.filter(({ getsTraffic }) => getsTraffic);
      const instance = available[this.#statuses.length % available.length];
      if (instance === undefined) return;
      this.#statuses.push(await instance.request(this.options.limit, this.options.key));
    }
  }

  /** Sends requests until all gateways deny them, or until far too many were sent. */
  async useUpQuota(): Promise<void> {
    const gateways = this.#instances.length;
    for (let pass = 0; pass < 2 * QUOTA; pass++) {
      await this.send(gateways);
      if (this.#statuses.slice(-gateways).every((status) => status === 429)) return;
    }
  }

  /** After `useUpQuota`, describes a violation of docs/concepts/guarantees.md, if there is one. */
  findViolation(steps: readonly ScheduleStep[], hasFailedOver: boolean): string | undefined {
    const { activity, limit } = this.options;
    const result = `a ${activity} client with onFailure: ${limit} got ${this.allowed} of ${QUOTA}`;

    const maximum = QUOTA + this.#permittedExcess(steps, hasFailedOver);
    if (this.allowed > maximum) return `${result}, but may get at most ${maximum}`;

    // A request with a 503 may have been charged, because its reply may have been lost.
    const isShort = activity === 'resting' && this.allowed + this.#count(503) < QUOTA;
    return isShort ? result : undefined;
  }

  #permittedExcess(steps: readonly ScheduleStep[], hasFailedOver: boolean): number {
    const faults = steps.map(({ kind }) => kind).filter((kind) => kind !== 'wait');
    const lossyFaults = faults.filter((kind) => !LOSSLESS_FAULTS.has(kind)).length;
    const hasUnplannedFailover = hasFailedOver && !faults.includes('handover');
    const losses = Math.max(lossyFaults, hasUnplannedFailover ? 1 : 0);
    const restarts = faults.filter((kind) => kind === 'restart-gateway').length;

    // A gateway that restarts forgets the latest count, which Redis may have lost as well.
    if (this.options.activity === 'resting') return losses > 0 ? restarts : 0;
    if (this.options.limit === 'deny') return losses * QUOTA;

    // In each outage, the other gateways may use their shares, and one request may be in flight.
    const perOutage = (GATEWAYS.length - 1) * LOCAL_SHARE + 1;
    return losses * QUOTA + faults.length * perOutage + restarts * LOCAL_SHARE;
  }

  #count(status: number): number {
    return this.#statuses.filter((each) => each === status).length;
  }
}
