/** Creates problems, for the top of the dashboard and for `sluice status`. */
import type { Problem } from '../verdict-schema.ts';

/** A line below the title of a problem. Empty lines are left out. */
type Line = string | undefined;

/** Creates a failure, for which `sluice status` exits with 1. */
export function bad(title: string, ...lines: Line[]): Problem {
  return { level: 'bad', title, details: lines.flatMap((line) => line || []) };
}

/** Creates a warning. */
export function warn(title: string, ...lines: Line[]): Problem {
  return { ...bad(title, ...lines), level: 'warn' };
}
