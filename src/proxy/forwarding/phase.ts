/**
 * How far forwarding has come. Every phase can also lead directly to `over`.
 *
 * ```text
 * collecting ──▶ waiting ──┬──▶ streaming ───┬──▶ over
 *                 ▲   │    └──▶ tunnelling ──┘
 *                 retry
 * ```
 *
 * - `collecting`: the request body is buffered, before it occupies an upstream connection.
 * - `waiting`: the request is being sent or has been sent, and no response has begun.
 * - `streaming`: a `ResponseRelay` passes the response to the client. The upload may continue.
 * - `tunnelling`: the server has accepted an upgrade, and bytes are copied in both directions.
 */
export type Phase = 'collecting' | 'waiting' | 'streaming' | 'tunnelling' | 'over';
