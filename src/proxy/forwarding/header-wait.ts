/** Reports how long a request waits for the response header of its upstream. */
import type { Telemetry, UpstreamWait } from '../../base/vocabulary/telemetry.ts';
import type { Route } from '../router.ts';
import type { AttemptsContext } from '../upstreams/attempts.ts';
import type { WaitStart } from '../upstreams/responsiveness.ts';
import type { Upstream } from '../upstreams/upstream.ts';

/**
 * The wait of one request, from the moment when it is complete and sent. A slow upload is not part
 * of it. Times are monotonic milliseconds.
 */
export class HeaderWait {
  readonly #telemetry: Telemetry;
  /** The counts of the upstream when the wait began. */
  readonly start: WaitStart;
  /** Describes the wait while it lasts. */
  pending: UpstreamWait | undefined;

  /** Begins the wait. */
  constructor({ telemetry }: AttemptsContext, upstream: Upstream, route: Route, now: number) {
    const { options, responsiveness } = upstream;
    this.#telemetry = telemetry;
    this.pending = { upstream: options.name, route: route.name, askedAt: now };
    this.start = responsiveness.startAt(now);
    responsiveness.asked();
  }

  /** Ends the wait. Only the first call has an effect. */
  end(now: number, isAnswered: boolean): void {
    if (this.pending === undefined) return;
    this.#telemetry.upstreamWaited(this.pending, now, isAnswered);
    this.start.responsiveness.ended(isAnswered);
    this.pending = undefined;
  }
}
