import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../src/algorithms/policy.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { HeaderStyle } from '../../../src/config/config.ts';
import { TopKeys } from '../../../src/extensions/dashboard/top-keys/top-keys.ts';
import { BanReporter } from '../../../src/limiter/bans/ban-reporter.ts';
import { Bans } from '../../../src/limiter/bans/bans.ts';
import { compileLimit } from '../../../src/limiter/compiling/limit.ts';
import { Demands } from '../../../src/limiter/demands/demands.ts';
import { evaluate } from '../../../src/limiter/evaluation.ts';
import { policyItem } from '../../../src/limiter/responses/rate-limit-headers.ts';
import { responseTo } from '../../../src/limiter/responses/response.ts';
import { LocalStrategy } from '../../../src/sharing/local/local-strategy.ts';
import type { Decision } from '../../../src/sharing/strategy.ts';
import { bench, field, limit } from '../../support/instances/limiter.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

const PER_MINUTE: Policy = { algorithm: 'fixed-window', limit: 100, windowMs: 60_000 };
const PER_SECOND: Policy = { algorithm: 'fixed-window', limit: 10, windowMs: 1_000 };

/**
 * Parses a list of strings with integer or string parameters by RFC 9651, section 4.2. Throws on
 * anything else.
 */
function parseList(text: string): [string, Record<string, number | string>][] {
  let rest = text;
  const take = (pattern: RegExp): string => {
    const match = pattern.exec(rest);
    if (match === null) throw new Error(`cannot parse at: ${rest}`);
    rest = rest.slice(match[0].length);
    return match[1] ?? '';
  };
  const STRING = /^"((?:[ !#-[\]-~]|\\["\\])*)"/;
  const unquote = (quoted: string): string => quoted.replace(/\\(["\\])/g, '$1');
  const out: [string, Record<string, number | string>][] = [];
  for (;;) {
    const item = unquote(take(STRING));
    const parameters: Record<string, number | string> = {};
    while (rest.startsWith(';')) {
      const name = take(/^;([a-z*][a-z0-9_*.-]*)=/);
      parameters[name] = rest.startsWith('"')
        ? unquote(take(STRING))
        : Number(take(/^(-?\d{1,15})(?!\d|\.)/));
    }
    out.push([item, parameters]);
    if (rest === '') return out;
    take(/^[ \t]*,[ \t]*()/);
  }
}

function allowed(remaining: number, seconds: number): Decision {
  return { allowed: true, remaining, retryAfterMs: 0, resetMs: seconds * 1_000, at: 0 };
}

function denied(remaining: number, seconds: number): Decision {
  return { allowed: false, remaining, retryAfterMs: seconds * 1_000, resetMs: 60_000, at: 0 };
}

/** Returns the headers for a request to limits with these policies, which decide as given. */
function fieldsOf(style: HeaderStyle, ...decisions: [Policy, Decision][]): readonly string[] {
  const { clock, local } = bench([]);
  local.reserve = () => ({
    allowed: decisions.every(([, decision]) => decision.allowed),
    decisions: decisions.map(([, decision]) => decision),
  });

  const logger = silentLogger;
  const demands = new Demands();
  for (const [i, [policy]] of decisions.entries()) {
    const config = limit({ name: `limit-${i}` });
    const compiled = compileLimit(config, local, { clock, logger, plans: new Set() });
    const item = policyItem(config.name, policy, false);
    const rate = {
      policy,
      item,
      capacity: policy.limit,
      counterPrefix: '',
      description: '',
      shortDescription: '',
    };
    demands.add(compiled, {
      limit: compiled,
      plan: { ...compiled.plans.own(), policyField: item.policy },
      key: 'key',
      keyId: 'key',
      rates: [rate],
      cost: 1,
      billedBy: 'nobody',
    });
  }

  const telemetry = silentTelemetry;
  const evaluation = evaluate(demands, {
    clock,
    telemetry,
    errors: errorLogOf(logger),
    top: new TopKeys(clock),
    bans: new Bans(clock, errorLogOf(logger), new BanReporter(clock, telemetry, logger)),
    fallback: new LocalStrategy({ clock, telemetry, maxKeys: 1 }),
    strategies: [local],
    strictLimits: [],
  });
  assert(!(evaluation instanceof Promise));
  return responseTo(evaluation, style).headers;
}

describe('the rate limit headers', () => {
  it('match the documented example for one limit', () => {
    assert.deepEqual(fieldsOf('draft', [PER_MINUTE, allowed(37, 60)]), [
      'RateLimit-Policy',
      '"limit-0";q=100;w=60',
      'RateLimit',
      '"limit-0";a=37;w=60',
    ]);
  });

  it('list several limits', () => {
    const headers = fieldsOf('draft', [PER_MINUTE, allowed(36, 60)], [PER_SECOND, denied(0, 7)]);
    assert.deepEqual(parseList(field(headers, 'RateLimit-Policy') ?? ''), [
      ['limit-0', { q: 100, w: 60 }],
      ['limit-1', { q: 10, w: 1 }],
    ]);
    assert.deepEqual(parseList(field(headers, 'RateLimit') ?? ''), [
      ['limit-0', { a: 37, w: 60 }],
      ['limit-1', { a: 0, w: 7 }],
    ]);
    assert.equal(field(headers, 'Retry-After'), '7');
  });

  it('name each rate of a limit with several rates', () => {
    assert.equal(policyItem('per-client', PER_SECOND, true).name, 'per-client/1s');
    assert.equal(policyItem('per-client', PER_MINUTE, true).policy, '"per-client/1m";q=100;w=60');
    const february: Policy = {
      algorithm: 'calendar-window',
      limit: 100,
      windowMs: 28 * 86_400_000,
      end: 0,
    };
    assert.equal(
      policyItem('per-client', february, true).policy,
      '"per-client/1mo";q=100;w=2419200',
    );
  });

  it('round windows to whole seconds, without overstating the rate', () => {
    const windowOf = (windowMs: number): unknown =>
      parseList(policyItem('x', { ...PER_SECOND, windowMs }, false).policy)[0]?.[1]['w'];
    assert.equal(windowOf(100), 1);
    assert.equal(windowOf(1_000), 1);
    assert.equal(windowOf(1_500), 2);
  });

  it('contain the effective window of each algorithm', () => {
    const effective = (policy: Policy, decision: Decision): unknown =>
      parseList(field(fieldsOf('draft', [policy, decision]), 'RateLimit') ?? '')[0]?.[1]['w'];
    const rate = { limit: 100, windowMs: 60_000 };
    // A fixed window: until it ends.
    assert.equal(effective({ algorithm: 'fixed-window', ...rate }, allowed(99, 12)), 12);
    // Continuous refill: the time to refill the available units, with at most 100 a minute.
    const continuous: readonly Policy[] = [
      { algorithm: 'sliding-window', ...rate },
      { algorithm: 'token-bucket', ...rate, burst: 500 },
    ];
    for (const policy of continuous) {
      assert.deepEqual(
        [500, 100, 50, 1, 0].map((remaining) => effective(policy, allowed(remaining, 60))),
        [300, 60, 30, 1, 1],
      );
      assert.equal(effective(policy, denied(0, 45)), 45);
    }
    const inFlight: Policy = { algorithm: 'concurrency', limit: 8, permitTtlMs: 30_000 };
    assert.deepEqual(
      [effective(inFlight, allowed(3, 0)), effective(inFlight, denied(0, 30))],
      [undefined, 1],
    );
  });

  it('contain a unit and no window for concurrency', () => {
    const { policy } = policyItem(
      'in-flight',
      { algorithm: 'concurrency', limit: 8, permitTtlMs: 30_000 },
      false,
    );
    assert.deepEqual(parseList(policy), [['in-flight', { q: 8, qu: 'concurrent-requests' }]]);
  });

  it('are valid for any name and number', () => {
    const name = 'a"b\\c é\n';
    const item = policyItem(name, { ...PER_MINUTE, limit: Number.MAX_SAFE_INTEGER }, false);
    assert.deepEqual(parseList(item.policy)[0]?.[1], { q: 999_999_999_999_999, w: 60 });
    assert.equal(parseList(policyItem('a"b\\c', PER_MINUTE, false).policy)[0]?.[0], 'a"b\\c');
    const most = fieldsOf('draft', [
      PER_MINUTE,
      allowed(Number.MAX_SAFE_INTEGER, Number.POSITIVE_INFINITY),
    ]);
    assert.deepEqual(parseList(field(most, 'RateLimit') ?? '')[0]?.[1], {
      a: 999_999_999_999_999,
      w: 999_999_999_999_999,
    });
  });

  it('in the legacy style describe the limit with the smallest remaining share', () => {
    const headers = fieldsOf('legacy', [PER_MINUTE, allowed(50, 60)], [PER_SECOND, allowed(4, 1)]);
    assert.deepEqual(headers, [
      'X-RateLimit-Limit',
      '10',
      'X-RateLimit-Remaining',
      '4',
      'X-RateLimit-Reset',
      '1',
    ]);
  });

  it('in the legacy style describe the limit with the longest retry time after a denial', () => {
    const headers = fieldsOf(
      'legacy',
      [PER_SECOND, denied(2, 1)],
      [PER_MINUTE, denied(5, 40)],
      [PER_SECOND, allowed(0, 1)],
    );
    assert.equal(field(headers, 'X-RateLimit-Limit'), '100');
    assert.equal(field(headers, 'X-RateLimit-Reset'), '40');
  });

  it('in the style legacy-unix have the time of the reset, rounded up once', () => {
    const now = bench([]).clock.now();
    const second = Math.ceil(now / 1_000) + 40;
    const untilSecondMs = second * 1_000 - now;
    const resetOf = (...decisions: Decision[]): number => {
      const limits = decisions.map((decision): [Policy, Decision] => [PER_MINUTE, decision]);
      return Number(field(fieldsOf('legacy-unix', ...limits), 'X-RateLimit-Reset'));
    };
    const denial = (retryAfterMs: number): Decision => ({ ...denied(0, 0), retryAfterMs });

    assert.equal(resetOf({ ...allowed(5, 0), resetMs: untilSecondMs }), second);
    assert.equal(resetOf({ ...allowed(5, 0), resetMs: untilSecondMs + 1 }), second + 1);
    assert.equal(resetOf(denial(untilSecondMs - 999)), second);
    assert.equal(resetOf(denial(untilSecondMs), denial(untilSecondMs + 1)), second + 1);
    assert.equal(field(fieldsOf('legacy-unix', [PER_MINUTE, denied(0, 7)]), 'Retry-After'), '7');
  });

  it('are sent in the configured styles, and Retry-After always', () => {
    const both = fieldsOf('both', [PER_MINUTE, denied(0, 7)]);
    assert.deepEqual(
      both.filter((_, i) => i % 2 === 0),
      [
        'RateLimit-Policy',
        'RateLimit',
        'X-RateLimit-Limit',
        'X-RateLimit-Remaining',
        'X-RateLimit-Reset',
        'Retry-After',
      ],
    );
    assert.deepEqual(fieldsOf('none', [PER_MINUTE, denied(0, 7)]), ['Retry-After', '7']);
    assert.deepEqual(fieldsOf('none', [PER_MINUTE, allowed(3, 7)]), []);
  });

  it('round seconds up', () => {
    const retryAfter = (ms: number): unknown =>
      field(fieldsOf('none', [PER_MINUTE, denied(0, ms / 1_000)]), 'Retry-After');
    assert.deepEqual([-5, 0, 1, 999, 1_000, 1_001].map(retryAfter), ['1', '1', '1', '1', '1', '2']);
  });
});
