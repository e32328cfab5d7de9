/**
 * Explains why a stored record is of no use now. Such a record is not refused, because a record
 * may precede its configuration, and one expired customer must not make an import fail.
 */
import type { Clock } from '../../base/clock.ts';
import type { Config, LimitConfig } from '../../config/config.ts';
import { hasTrustedProxies } from '../../config/config.ts';
import { separateIssuersOf } from '../../config/keys/issuers.ts';
import { formatPart, KEY_SOURCES, readSource } from '../../config/keys/key-sources.ts';
import { isReadFrom } from '../../customers/client-id.ts';
import type {
  ClientRecordId,
  Customer,
  RecordChange,
  Team,
} from '../../customers/records/record.ts';
import { hasExpired } from '../../customers/records/record-replica.ts';
import { countsByTeam, usesFirstDayOfTeam } from '../../limiter/plans/team-months.ts';
import { usageUnitOf } from '../../limiter/plans/usage-periods.ts';

/** The fixes that depend on whether the user has typed a command or has imported a file. */
export interface Fixes {
  readonly missingTeam: string;
  readonly dayOfTeam: string;
}

const COMMAND_FIXES: Fixes = {
  missingTeam: 'give it a team, as with sluice customer set --team',
  dayOfTeam: 'use sluice team set --first-day instead',
};

/** Returns all reasons why a change sets a record or a field without effect. */
export function whyWithoutEffect(
  change: RecordChange,
  config: Config,
  clock: Clock,
  fixes: Fixes = COMMAND_FIXES,
): string[] {
  if (change.value === null) return [];
  if (hasExpired(change.value, clock)) return ['expires is in the past, so the record has ended'];
  if (change.kind === 'override') return [];
  if (change.kind === 'team') return present(whyTeamIsUnused(change.value, config));
  if (change.kind !== 'customer') return present(whyClientIsNotFound(change, config));

  const { client, value } = change;
  const denials = config.limits.values().map((limit) => whyTeamIsRequired(value, limit, fixes));
  return present(whyCustomerIsUnused(client, value, config, fixes), denials.find(Boolean));
}

function present(...reasons: readonly (string | undefined)[]): string[] {
  return reasons.filter((reason) => reason !== undefined);
}

/** Returns an explanation if a limit denies the requests of a customer because it has no team. */
export function whyTeamIsRequired(
  { team }: Customer,
  limit: LimitConfig,
  fixes: Fixes = COMMAND_FIXES,
): string | undefined {
  const { name, key, mode, whenMissing } = limit;
  const needsTeam = key.some((sources) => sources.every(({ kind }) => kind === 'customer'));
  const isDenied = team === undefined && needsTeam && whenMissing === 'deny' && mode !== 'shadow';
  if (!isDenied) return undefined;

  return (
    `the customer has no team, so it is denied wherever the limit "${name}" applies ` +
    `(${fixes.missingTeam})`
  );
}

function whyCustomerIsUnused(
  client: string,
  { team, firstDay }: Customer,
  { customers = [], limits }: Config,
  fixes: Fixes,
): string | undefined {
  if (!customers.some((source) => isReadFrom(client, source))) {
    // Reports and billing months also use the record of any client by which a limit counts.
    const sources = limits.values().flatMap(({ key }) => key.flat());
    const isCounted = client.startsWith('ip=') || sources.some((each) => isReadFrom(client, each));
    if (team !== undefined || !isCounted) {
      const cause =
        customers.length === 0
          ? 'the configuration has no customers setting'
          : `customers are identified by ${formatPart(customers)}`;
      return `no request is recognized as this customer, because ${cause}`;
    }
  }

  if (firstDay === undefined || limits.values().some(usesFirstDayOfCustomer)) return undefined;
  const noEffect =
    'firstDay has no effect until a limit has a monthly rate and does not count by team';
  return team === undefined ? noEffect : `${noEffect} (${fixes.dayOfTeam})`;
}

function usesFirstDayOfCustomer(limit: LimitConfig): boolean {
  return usageUnitOf(limit) === 'mo' && !countsByTeam(limit);
}

function whyTeamIsUnused({ firstDay }: Team, { limits }: Config): string | undefined {
  if (firstDay === undefined || limits.values().some(usesFirstDayOfTeam)) return undefined;
  return 'firstDay has no effect until a limit has a monthly rate and key: customer:team';
}

/** Returns why no request can match a block or an exemption, as `sluice check` does for a file. */
function whyClientIsNotFound({ kind, client }: ClientRecordId, config: Config): string | undefined {
  // The sources of `credential=…` need no setting.
  const source = readSource(client.slice(0, client.indexOf('=')));
  if (typeof source === 'string') return undefined;

  const noEffect = `the ${kind} has no effect`;
  if (source.kind === 'jwt') {
    const { issuer } = source;
    if (config.jwt === undefined) return `${noEffect}, because JWT claims require the jwt block`;
    if (issuer === undefined || separateIssuersOf(config.jwt).includes(issuer)) return undefined;
    return `${noEffect}, because jwt.otherIssuers has no entry "${issuer}" without sameAs`;
  }
  if (source.kind === 'certificate' && config.tls?.clientCa === undefined) {
    return `${noEffect}, because client certificates require tls.clientCa`;
  }

  const isSentByClient = KEY_SOURCES[source.kind].choice === 'free';
  if (kind !== 'exemption' || !isSentByClient || hasTrustedProxies(config)) return undefined;
  return `${noEffect} without trustedProxies, because any client can send this value`;
}
