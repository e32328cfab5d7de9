/** One response to a client. Times are milliseconds on the same clock. */
export interface ClientResponse {
  readonly sentAt: number;
  readonly at: number;
  readonly isAllowed: boolean;
}

/** How far the decisions for one client were from those of a single, exact limiter. */
export interface ClientAccuracy {
  /** Requests that were allowed above the limit. */
  readonly excess: number;
  /**
   * The most requests by which the client was behind what a single limiter would have allowed at
   * that time.
   */
  readonly falseDenials: number;
  /**
   * When the last response arrived that differs from a single limiter by more than the tolerance;
   * −∞: none does.
   */
  readonly lastErrorAt: number;
}

/**
 * Compares the responses to one client, whose quota is never refilled, with those of a single
 * limiter that knows all of its requests.
 *
 * @param tolerance number of requests by which the client may be ahead or behind without an error
 */
export function clientAccuracy(
  responses: readonly ClientResponse[],
  limit: number,
  tolerance: number,
): ClientAccuracy {
  let excess = 0;
  let falseDenials = 0;
  let lastErrorAt = Number.NEGATIVE_INFINITY;
  const inOrder = [...responses].sort((a, b) => a.sentAt - b.sentAt);
  for (const [before, { at, isAllowed }] of inOrder.entries()) {
    // Requests that were in progress at the same time may have been decided in any order.
    const allowed = inOrder.filter((each) => each.isAllowed && each.sentAt < at).length;
    const difference = isAllowed ? allowed - limit : Math.min(limit, before + 1) - allowed;
    if (isAllowed) excess = Math.max(excess, difference);
    else falseDenials = Math.max(falseDenials, difference);
    if (difference > tolerance) lastErrorAt = Math.max(lastErrorAt, at);
  }
  return { excess, falseDenials, lastErrorAt };
}
