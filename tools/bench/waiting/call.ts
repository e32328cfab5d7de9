/** The HTTP client of the scenarios. */
import { get } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';

export interface Call {
  /** Undefined if the client has given up, or the connection has failed. */
  readonly status: number | undefined;
  /** Times of `now`. */
  readonly sentAt: number;
  readonly endedAt: number;
}

interface CallOptions {
  /** The address that the gateway takes for the client. */
  readonly client?: string;
  readonly timeoutMs?: number;
}

/** Returns Unix time in milliseconds, which all processes and Redis have in common. */
export const now = Date.now;

/** Sends one request. Never rejects. */
export function call(url: string, { client, timeoutMs }: CallOptions = {}): Promise<Call> {
  const sentAt = now();
  const headers = client === undefined ? {} : { 'X-Forwarded-For': client };
  const signal = timeoutMs === undefined ? undefined : AbortSignal.timeout(timeoutMs);

  return new Promise((resolve) => {
    const end = (status?: number): void => resolve({ status, sentAt, endedAt: now() });
    const request = get(url, { headers, signal }, (response) => end(response.resume().statusCode));
    request.on('error', () => end());
  });
}

/** Sends requests at a fixed rate, without waiting for responses. Resolves when all have ended. */
export async function callSteadily(
  perSecond: number,
  durationMs: number,
  send: (nth: number) => Promise<Call>,
): Promise<Call[]> {
  const start = now();
  const calls: Promise<Call>[] = [];
  for (let nth = 0; nth < (perSecond * durationMs) / 1_000; nth++) {
    const delayMs = start + (nth * 1_000) / perSecond - now();
    if (delayMs > 0) await sleep(delayMs);
    calls.push(send(nth));
  }
  return await Promise.all(calls);
}

export function countStatus(calls: readonly Call[], status: number): number {
  return calls.filter((ended) => ended.status === status).length;
}
