/** Formats the result of a search for `sluice quota`. */

import assert from 'node:assert/strict';
import type { ClientQuota, SearchMatch } from '../../accounts/search/search-schema.ts';
import type { LimitSummary } from '../../admin/schemas.ts';
import { formatMoney } from '../../base/money.ts';
import { printable } from '../../base/text/printable.ts';
import { formatDuration } from '../../base/units.ts';
import type { RecentDenials } from '../../base/vocabulary/denials.ts';
import { DENIAL_RETENTION_HOURS } from '../../base/vocabulary/denials.ts';
import { writtenId } from '../../customers/client-id.ts';
import {
  isBlockedWithTeam,
  labelOfMatch,
  lastUseText,
  matchedByText,
  planText,
  rotationText,
  teamText,
} from '../../extensions/dashboard/presentation/match-text.js';

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;

type Counter = ClientQuota['counters'][number];

/** Returns the line that says who a client is, and what has matched. */
export function matchLine(match: SearchMatch): string {
  const { client, blocked, exempt } = match;
  const facts = [
    labelOfMatch(match),
    planText(match),
    teamText(match),
    blocked && (isBlockedWithTeam(match) ? 'blocked with its team' : 'blocked'),
    rotationText(match),
    exempt && 'exempt from all limits',
  ].filter(Boolean);
  const details = facts.length === 0 ? '' : ` (${facts.join(', ')})`;
  return printable(`${writtenId(client)}${details}, matched by ${matchedByText(match)}`);
}

/** Returns a line with the last use of a registered customer, and no line for other clients. */
export function lastUseLines(match: SearchMatch): string[] {
  if (match.customer === undefined) return [];

  const isKnown = match.lastUsedAt !== undefined || match.unusedSince !== undefined;
  return [`last used: ${lastUseText(match)}${isKnown ? '' : ' (it needs a working Redis)'}`];
}

/**
 * Returns one line for each limit that has denied a client recently, or says why there is none.
 * The history cannot tell whether it is complete, so each answer says that it can have gaps.
 */
export function denialLines({ denials, denialsUnknown }: SearchMatch): string[] {
  if (denialsUnknown !== undefined) {
    return [printable(`earlier denials: see the log, because ${denialsUnknown}`)];
  }
  if (denials === undefined) return [];

  const caveat = 'a flood, an outage or a loss of data can leave gaps, which only the log fills';
  if (denials.length === 0) {
    return [`no denials recorded in the last ${DENIAL_RETENTION_HOURS} hours (${caveat})`];
  }
  const lines = denials.map((each) => printable(`denied by ${each.limit}: ${denialsText(each)}`));
  return [...lines, `there may have been more denials (${caveat})`];
}

/** Says that the history omits limits in shadow mode, so that its silence proves nothing. */
export function shadowLines({ denials }: SearchMatch, limits: readonly LimitSummary[]): string[] {
  const names = limits.filter(({ mode }) => mode === 'shadow').map(({ name }) => name);
  if (denials === undefined || names.length === 0) return [];
  return [`denials in shadow mode are not recorded, so see the log for: ${names.join(', ')}`];
}

function denialsText({ count, firstAt, lastAt, lastAddress }: RecentDenials): string {
  const last = `at ${withoutMilliseconds(lastAt)} from ${lastAddress}`;
  if (count === 1) return `1 request, ${last}`;
  return `${count} requests, first at ${withoutMilliseconds(firstAt)}, last ${last}`;
}

/** Shortens a time in ISO 8601 to whole seconds. */
export function withoutMilliseconds(time: string): string {
  return time.replace(/\.\d+Z$/, 'Z');
}

/** Returns a warning if no limit has the plan of a customer, and otherwise no line. */
export function unknownPlanLines({ customer, team, hasUnknownPlan }: SearchMatch): string[] {
  if (!hasUnknownPlan) return [];

  const subject = customer === undefined ? 'team' : 'customer';
  const owner = customer?.plan === undefined ? 'team' : 'customer';
  return [
    printable(
      `no limit has the plan ${customer?.plan ?? team?.plan}, so this ${subject} gets the ` +
        `default rate (add the plan to a limit, or give the ${owner} another plan)`,
    ),
  ];
}

/** Returns the name of a limit, with what the reader must know to understand its numbers. */
export function limitTitle({ name, sharing, mode }: LimitSummary): string {
  const scope = sharing === 'local' ? ' (this instance only)' : '';
  return name + scope + (mode === 'shadow' ? ' (shadow mode)' : '');
}

/** Returns the line for a limit whose quota is unknown, but which may still apply to the client. */
export function skippedLine(match: SearchMatch, limit: LimitSummary, reason: string): string {
  const { client, denials } = match;
  const { name, key } = limit;
  const needsAddress = key.length === 1 && key[0] === 'ip' && !client.startsWith('ip=');
  if (!needsAddress) return `${name}: not shown, because ${reason}`;

  const address = denials?.find((each) => each.limit === name)?.lastAddress ?? 'ADDRESS';
  return printable(
    `${name}: counts by IP address, and can also throttle this client ` +
      `(to see the quota of its address, run: sluice quota ${address} --limit ${name})`,
  );
}

/** Returns one line for each counter of a quota, and for its warning and its ban. */
export function quotaLines(quota: ClientQuota, { mode }: LimitSummary): string[] {
  const { counters, bannedMs, plan, origin, override, sharedBy, warning } = quota;
  const end = override?.expires && `until ${withoutMilliseconds(override.expires)}`;
  const notes = [
    plan && `, plan ${plan}`,
    origin === 'override' && ', by an override in the configuration file',
    origin === 'record' && `, by an override ${end ?? 'without an end'}`,
    origin === 'unknown' && override && `, with an override ${end ?? 'without an end'}`,
    sharedBy && `, shared by its ${sharedBy}`,
  ].filter(Boolean);

  const states = counters.length === 0 ? [textWithoutCounter(quota)] : counters.map(counterText);
  const lines = states.map((state) => state + notes.join(''));
  if (warning !== undefined) lines.push(warning);
  if (bannedMs === undefined) return lines;
  return [
    ...lines,
    `${mode === 'shadow' ? 'would be banned' : 'banned'} for ${timeText(bannedMs)}`,
  ];
}

function textWithoutCounter({ origin, denied }: ClientQuota): string {
  if (origin === 'unknown') return 'plan unknown';
  return denied ? 'denies each request that it applies to' : 'unlimited';
}

function counterText(counter: Counter): string {
  const refill = counter.resetMs > 0 ? `, full in ${timeText(counter.resetMs)}` : '';
  const state = counter.present || counter.reserved !== undefined ? refill : ', no usage recorded';

  if (counter.used !== undefined) {
    const used = counter.currency === undefined ? counter.used : formatMoney(counter.used);
    const window = counter.window === undefined ? '' : ` in ${counter.window}`;
    return `${used} used${window} (plan unknown)${state}`;
  }

  const { remaining, limit, capacity = limit, policy, reserved } = counter;
  assert(policy !== undefined && capacity !== undefined && remaining !== undefined);
  const format = policy.includes('$') ? formatMoney : String;
  const held = reserved === undefined ? '' : `, ${format(reserved)} of it reserved`;
  return `${format(remaining)} of ${format(capacity)} left (${policy})${held}${state}`;
}

/** Rounds a time up to seconds, minutes or hours, so that the number stays short. */
function timeText(ms: number): string {
  const unitMs = [HOUR_MS, MINUTE_MS].find((each) => ms > 2 * each) ?? SECOND_MS;
  return formatDuration(Math.ceil(ms / unitMs) * unitMs);
}
