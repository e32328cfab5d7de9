/** Measures how many checks in Redis leases save, for docs/concepts/decisions-in-redis.md. */

import { Command } from 'commander';
import type { WindowedPolicy as Windowed } from '../../src/algorithms/policy.ts';
import type { Check } from '../../src/sharing/strategy.ts';
import type { Redis } from '../../test/support/servers/redis.ts';
import { startRedis } from '../../test/support/servers/redis.ts';
import type { Member, Pressed } from './leased-member.ts';
import { member, pressure } from './leased-member.ts';

const GATEWAYS = 4;
const WARM_UP_MS = 1_500;
const RUN_MS = 4_000;
const OUT_OF_REACH = 1_000_000;

const sliding = (limit: number, windowMs: number): Windowed => ({
  algorithm: 'sliding-window',
  limit,
  windowMs,
});

const CASES: readonly (readonly [perGateway: number, policy: Windowed])[] = [
  [50, sliding(OUT_OF_REACH, 60_000)],
  [500, sliding(OUT_OF_REACH, 60_000)],
  [500, sliding(OUT_OF_REACH, 1_000)],
  [500, sliding(1_000, 1_000)],
];

/** Whole windows, if the limit is reached. */
const runMsOf = ({ limit, windowMs }: Windowed): number =>
  limit < OUT_OF_REACH ? Math.max(RUN_MS, windowMs) : RUN_MS;

interface Sample extends Pressed {
  readonly checks: number;
}

async function run(
  redis: Redis,
  perGateway: number,
  policy: Windowed,
  lease: boolean,
): Promise<Sample> {
  const members: Member[] = [];
  for (let i = 0; i < GATEWAYS; i++) members.push(await member(redis, GATEWAYS));
  const counter = `${lease}:${Math.round(performance.now())}`;
  const check: Check & { policy: Windowed } = {
    limit: 'l',
    counter,
    policy,
    cost: 1,
    shadow: false,
    onFailure: 'deny',
    lease,
  };
  // The limit is reached from the second window on.
  const isReached = policy.limit < OUT_OF_REACH;
  await pressure(
    members,
    check,
    GATEWAYS * perGateway,
    isReached ? 1.5 * policy.windowMs : WARM_UP_MS,
  );
  for (const each of members) each.checks = 0;
  const pressed = await pressure(members, check, GATEWAYS * perGateway, runMsOf(policy));
  const checks = members.reduce((sum, each) => sum + each.checks, 0);
  for (const each of members) await each.close();
  return { ...pressed, checks };
}

const plain = (n: number): string => Math.round(n).toLocaleString('en');
const span = (ms: number): string => (ms < 60_000 ? `${ms / 1_000}s` : `${ms / 60_000}m`);
const name = ({ limit, windowMs }: Windowed): string =>
  limit < OUT_OF_REACH ? `${limit}/${span(windowMs)}` : `not reached, ${span(windowMs)}`;

new Command('npm run bench -- leases')
  .description('Counts the checks in Redis with and without leases.')
  .parse();

await using redis = await startRedis();
process.stdout.write(
  '| requests per second | limit | checks per second, `none` | `auto` | ' +
    'allowed, `auto` / `none` |\n| ---: | --- | ---: | ---: | ---: |\n',
);
for (const [perGateway, policy] of CASES) {
  const none = await run(redis, perGateway, policy, false);
  const auto = await run(redis, perGateway, policy, true);
  const rate = ({ checks }: Sample): string => plain(checks / (runMsOf(policy) / 1_000));
  const cells = [
    plain(GATEWAYS * perGateway),
    name(policy),
    rate(none),
    rate(auto),
    `${((100 * auto.admitted) / none.admitted).toFixed(1)}%`,
  ];
  process.stdout.write(`| ${cells.join(' | ')} |\n`);
}
