/** Reads the Prometheus metrics of an instance in tests. */
import { text } from 'node:stream/consumers';
import type { Metrics } from '../../../src/telemetry/metrics/metrics.ts';

/** What a scrape returns. */
export function scrapeText(metrics: Metrics): Promise<string> {
  return text(metrics.render());
}

/** The sum of all samples in `/metrics` whose line matches `pattern`. */
export async function metric(adminUrl: string, pattern: RegExp): Promise<number> {
  const response = await fetch(`${adminUrl}/metrics`);
  const text = await response.text();
  if (!response.ok)
    throw new Error(`${adminUrl}/metrics: ${response.status} ${text.slice(0, 200)}`);
  let sum = 0;
  for (const line of text.split('\n'))
    if (pattern.test(line)) sum += Number(line.split(' ').at(-1));
  return sum;
}
