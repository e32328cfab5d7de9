/**
 * Detects forwarding loops by the CDN-Loop field (RFC 8586). Sluice adds no Via to requests,
 * because nginx does not compress its response to a request with that field.
 */

/** The entry that every instance adds to CDN-Loop. */
export const CDN_ID = 'sluice';

/** A request may pass several gateways on purpose, so a few entries do not prove a loop. */
const MAX_PASSES = 10;

/**
 * Whether a request with this value of CDN-Loop has passed Sluice too often. Quotes are not parsed,
 * so that a client cannot hide later entries behind an open quote.
 */
export function isLooping(cdnLoop: string): boolean {
  const passes = cdnLoop.split(',').filter((entry) => entry.trim() === CDN_ID);
  return passes.length >= MAX_PASSES;
}
