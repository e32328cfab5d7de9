/**
 * Parses a line of an access log: the common and combined formats of Apache and nginx, and JSON as
 * written by Sluice, nginx, Caddy, Traefik and Envoy.
 */
import { parseCombinedLine } from './combined-format.ts';
import { parseJsonLine } from './json-format.ts';
import type { ParsedLine } from './log-entry.ts';

/** Parses a line in any of the formats. Never throws. */
export function parseLogLine(line: string): ParsedLine {
  const text = line.trim();
  if (text === '' || text.startsWith('#')) return 'other';
  return text.startsWith('{') ? parseJsonLine(text) : parseCombinedLine(text);
}
