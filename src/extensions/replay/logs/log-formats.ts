/**
 * Parses a line of an access log, in a format that it detects or that a pattern describes. An entry
 * does not keep its line in memory.
 */
import { parseAwsLine } from './aws-format.ts';
import { parseCombinedLine } from './combined-format.ts';
import { detached } from './entry-memory.ts';
import { parseEnvoyLine } from './envoy-format.ts';
import { parseHaproxyLine } from './haproxy-format.ts';
import { parseJsonLine } from './json-format.ts';
import type { ParsedLine } from './log-entry.ts';
import { patternParser } from './pattern-format.ts';

/** Parses a line in any of the known formats. Never throws. */
export function parseLogLine(line: string): ParsedLine {
  const text = line.trim();
  if (isBlankOrComment(text)) return 'other';
  if (text.startsWith('{')) return detached(parseJsonLine(text));

  const combined = parseCombinedLine(text);
  if (combined !== 'other' && 'entry' in combined) return combined;
  return detached(parseAwsLine(text) ?? parseEnvoyLine(text) ?? parseHaproxyLine(text) ?? combined);
}

/**
 * Returns the parser for the value of `--pattern`, or for the known formats if there is no pattern.
 * @throws SluiceError SLUICE_USAGE if the pattern is invalid
 */
export function lineParser(pattern: string | undefined): (line: string) => ParsedLine {
  if (pattern === undefined) return parseLogLine;
  const parse = patternParser(pattern);
  return (line) => (isBlankOrComment(line.trim()) ? 'other' : detached(parse(line)));
}

function isBlankOrComment(text: string): boolean {
  return text === '' || text.startsWith('#');
}
