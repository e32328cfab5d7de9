/** Formats the clients of an instance as the tables that `sluice top --crowd` shows. */
import { printable } from '../../base/text/printable.ts';
import type { Covered } from './top-table.ts';
import { describeCoverage, withCoverage } from './top-table.ts';

/** The response to `GET /v1/crowd`. */
export interface ShownCrowd extends Covered {
  readonly addresses: number;
  readonly requests: number;
  readonly networks: readonly Group[];
  readonly userAgents: readonly Group[];
}

/** A network or a user agent. */
interface Group {
  readonly name: string;
  readonly requests: number;
}

/** Two lines of description, and for each table an empty line, its heading, and the rest. */
export const LINES_AROUND_GROUPS = 8;
const REQUESTS_WIDTH = 10;
const SHARE_WIDTH = 7;

/**
 * Returns the number of addresses, and two tables with at most `rows` names each.
 * @param columns the width of the terminal, if there is one
 */
export function crowdLines(crowd: ShownCrowd, rows: number, columns?: number): string[] {
  const { addresses, requests, networks, userAgents } = crowd;
  const count = addresses.toLocaleString('en-GB');
  const heading = `client addresses: about ${count}; last minute`;
  const description = withCoverage(heading, describeCoverage(crowd), columns);
  if (requests === 0) return [...description, '  no recent requests'];

  return [
    ...description,
    ...tableLines('network', networks.slice(0, rows), requests),
    ...tableLines('user agent', userAgents.slice(0, rows), requests),
  ];
}

function tableLines(title: string, groups: readonly Group[], total: number): string[] {
  const rest = groups.reduce((left, { requests }) => left - requests, total);
  const shown = rest > 0 ? [...groups, { name: '(all others)', requests: rest }] : groups;
  const lines = shown.map(({ name, requests }) =>
    line(requests.toLocaleString('en-GB'), `${Math.round((100 * requests) / total)}%`, name),
  );
  return ['', line('requests', 'share', title), ...lines];
}

function line(requests: string, share: string, name: string): string {
  // A user agent that an operator copies to `sluice block` must not become a pattern.
  const literal = printable(name).replaceAll('*', '%2A');
  return `${requests.padStart(REQUESTS_WIDTH)}${share.padStart(SHARE_WIDTH)}  ${literal}`;
}
