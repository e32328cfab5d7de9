/** Conditions, overrides and blocks. The load matches hardly any, so each must be ruled out. */
import assert from 'node:assert/strict';
import type { Random } from '../../../../src/base/random.ts';
import { request } from '../../../../test/support/clients/http.ts';
import { COUNTRIES } from '../../../../test/support/inputs/mmdb.ts';
import { BROWSER_REQUEST } from '../../../../test/support/inputs/request-shapes.ts';
import { hasLimit, sampleRequests } from '../gateway.ts';
import {
  AMPLE_RATE,
  DISTINCT_REQUESTS,
  drawAddress,
  drawIpv6Address,
  drawIpv6Network,
  drawKey,
  drawNetwork,
  drawWord,
  times,
} from '../inputs.ts';
import type { ProxyConfig } from '../proxy-row.ts';
import { besidePlainGet, startProxy } from '../proxy-row.ts';
import type { Context, Row } from '../row.ts';

const COUNTRY_CODES = 'AR AU BR CA CH CN DE EG ES FR GB IN IT JP KR MX NG NL PL'.split(' ');

/** The last rule of each row matches this request, which shows that the rules apply. */
const MATCHING_REQUEST = {
  path: '/closed/page',
  headers: { 'User-Agent': 'LastBot/1.0', 'X-Forwarded-For': '8.8.8.8', 'X-Api-Key': 'last-key' },
};

interface RuleRow extends Pick<Row, 'name' | 'size' | 'unit'> {
  /** Whether a limit counts the requests of the load. */
  readonly isLimited?: boolean | 'sometimes';
  readonly drawClient?: (random: Random) => string;
  configure(context: Context): ProxyConfig;
}

function ruleRow({ configure, isLimited = false, drawClient = drawAddress, ...row }: RuleRow): Row {
  return besidePlainGet({
    ...row,
    async prepareFeature(context) {
      const gateway = await startProxy(context, configure(context));
      const reply = await request({ port: gateway.port, ...MATCHING_REQUEST });
      // The last rule blocks the request, adds a limit, or lifts the limit that all others have.
      const isLifted = isLimited === true;
      assert(reply.status === 403 || hasLimit(reply) !== isLifted, 'the last rule applies');

      const { random } = context;
      const requests = times(DISTINCT_REQUESTS, () => ({
        path: `/products/${drawWord(random)}/reviews`,
        headers: {
          'User-Agent': `${BROWSER_REQUEST.headers['User-Agent']} Edg/${random.below(1e6)}`,
          'X-Forwarded-For': drawClient(random),
          'X-Api-Key': drawKey(random),
        },
      }));
      return sampleRequests(gateway, { requests, ...(isLimited !== 'sometimes' && { isLimited }) });
    },
  });
}

function ruleWith(settings: object): object {
  return { key: 'ip', rate: AMPLE_RATE, ...settings };
}

function matching(source: string, patterns: readonly string[]): ProxyConfig {
  return { limits: { rule: ruleWith({ match: { [source]: patterns } }) } };
}

/** Returns `size` patterns, of which the last one is given. */
function drawUpTo<Pattern>(last: Pattern, size: number, draw: () => Pattern): Pattern[] {
  return [...times(size - 1, draw), last];
}

function drawBots(random: Random, size: number): string[] {
  return drawUpTo('*LastBot*', size, () => `*${drawWord(random, 6)}bot*`);
}

function drawPaths(random: Random, size: number): string[] {
  return drawUpTo('/closed/*', size, () => `/${drawWord(random, 9 + random.below(8))}/*`);
}

function drawBlock(random: Random): string {
  return `${drawNetwork(random, 40)}.0/24`;
}

export const RULE_ROWS: readonly Row[] = [
  ruleRow({
    name: 'rules/user-agents',
    size: 50,
    unit: 'patterns in `match`',
    configure: ({ random, size }) => matching('header:user-agent', drawBots(random, size)),
  }),
  ruleRow({
    name: 'rules/paths',
    size: 50,
    unit: 'patterns in `match`',
    configure: ({ random, size }) => matching('path', drawPaths(random, size)),
  }),
  ruleRow({
    name: 'rules/networks-ipv4',
    size: 100,
    unit: 'networks in `match`',
    configure({ random, size }) {
      const blocks = drawUpTo('8.8.8.0/24', size, () => drawBlock(random));
      return matching('ip', blocks);
    },
  }),
  ruleRow({
    name: 'rules/networks-ipv6',
    size: 100,
    unit: 'networks in `match`',
    drawClient: drawIpv6Address,
    configure({ random, size }) {
      const blocks = drawUpTo('8.8.8.0/24', size, () => `${drawIpv6Network(random, '2400')}::/48`);
      return matching('ip', blocks);
    },
  }),
  ruleRow({
    name: 'rules/many',
    size: 10,
    unit: 'limits with `match`',
    configure({ random, size }) {
      const rules = drawPaths(random, size).map((path) => ruleWith({ match: { path } }));
      return { limits: Object.fromEntries(rules.map((rule, index) => [`rule-${index}`, rule])) };
    },
  }),
  ruleRow({
    name: 'rules/countries',
    size: 2,
    unit: 'countries in `match`',
    isLimited: 'sometimes',
    configure: ({ size }) => ({
      geoip: COUNTRIES,
      ...matching('country', [...COUNTRY_CODES.slice(0, size - 1), 'US']),
    }),
  }),
  ruleRow({
    name: 'rules/overrides',
    size: 100,
    unit: 'patterns',
    isLimited: true,
    configure({ random, size }) {
      const keys = drawUpTo('last-*', size, () => `${drawWord(random)}-*`);
      const overrides = keys.map((key) => ({ key, unlimited: true }));
      return { limits: { rule: ruleWith({ key: 'header:x-api-key', overrides }) } };
    },
  }),
  ruleRow({
    name: 'rules/blocks',
    size: 300,
    unit: 'networks, keys and user agents',
    configure({ random, size }) {
      // At most 100 entries can be patterns.
      const bots = drawBots(random, size / 30).map((bot) => `header:user-agent=${bot}`);
      const others = times(size - bots.length, (index) =>
        index % 2 === 0 ? drawBlock(random) : `header:x-api-key=${drawKey(random)}`,
      );
      return { block: [...new Set(others), ...bots] };
    },
  }),
];
