/**
 * Patterns for the user agent, which are the only patterns in `block`. A `*` stands for any text,
 * and case is ignored. Percent-escapes stand for their characters, so `%2A` is a literal `*`. A
 * value without a `*` is no pattern, and names exactly one user agent.
 */
import { unescape as percentDecoded } from 'node:querystring';
import { compileGlob } from '../../base/text/patterns.ts';
import type { ClientPattern } from './key-sources.ts';

/** Each request is compared with every pattern. */
export const MAX_BLOCK_PATTERNS = 100;
/** Patterns are not hashed, so they become part of the IDs of records. */
const MAX_PATTERN_LENGTH = 200;
/**
 * Bounds the time that one request can cost. A client gains nothing by padding its user agent,
 * because it could as well send another one.
 */
const MAX_COMPARED_LENGTH = 1_024;

/** Replaces a literal `*` during matching. No header can contain this character. */
const LITERAL_STAR = '\0';

const WINDOWS = 'Mozilla/5.0 (Windows NT 10.0; Win64; x64';
const MAC = 'Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7)';
const ANDROID = 'Mozilla/5.0 (Linux; Android 10; K)';
const IPHONE = 'Mozilla/5.0 (iPhone; CPU iPhone OS 18_6 like Mac OS X)';
const BLINK = 'AppleWebKit/537.36 (KHTML, like Gecko)';
const WEBKIT = 'AppleWebKit/605.1.15 (KHTML, like Gecko)';
const CHROME = 'Chrome/140.0.0.0';

/** One version of each common browser. A pattern for another single version is not recognized. */
const COMMON_BROWSERS = [
  `${WINDOWS}) ${BLINK} ${CHROME} Safari/537.36`,
  `${WINDOWS}) ${BLINK} ${CHROME} Safari/537.36 Edg/140.0.0.0`,
  `${WINDOWS}) ${BLINK} ${CHROME} Safari/537.36 OPR/124.0.0.0`,
  `${WINDOWS}; rv:143.0) Gecko/20100101 Firefox/143.0`,
  `${MAC} ${BLINK} ${CHROME} Safari/537.36`,
  `${MAC} ${WEBKIT} Version/26.0 Safari/605.1.15`,
  `${ANDROID} ${BLINK} ${CHROME} Mobile Safari/537.36`,
  `${ANDROID} ${BLINK} SamsungBrowser/28.0 ${CHROME} Mobile Safari/537.36`,
  `${IPHONE} ${WEBKIT} Version/26.0 Mobile/15E148 Safari/604.1`,
  `${IPHONE} ${WEBKIT} CriOS/140.0.7339.122 Mobile/15E148 Safari/604.1`,
  `Mozilla/5.0 (iPad; CPU OS 18_6 like Mac OS X) ${WEBKIT} Version/26.0 Mobile/15E148 Safari/604.1`,
  `Mozilla/5.0 (X11; Linux x86_64) ${BLINK} ${CHROME} Safari/537.36`,
  'Mozilla/5.0 (X11; Linux x86_64; rv:143.0) Gecko/20100101 Firefox/143.0',
];

/** Matches the user agent of a browser. The groups are its platform and its last products. */
const BROWSER =
  /^Mozilla\/5\.0 \((.+?)\) (?:AppleWebKit\/\S+ \(KHTML, like Gecko\)|Gecko\/\S+) (.+)$/;
/** The products that common browsers name. A bot adds its own name. */
const BROWSER_PRODUCTS = new Set([
  'Chrome',
  'CriOS',
  'Edg',
  'EdgA',
  'Edge',
  'EdgiOS',
  'Firefox',
  'FxiOS',
  'Mobile',
  'OPR',
  'Safari',
  'SamsungBrowser',
  'Version',
]);
/** Matches the platform of a bot that names itself there. */
const BOT_PLATFORM = /compatible|https?:/i;

/** Returns whether a user agent is that of a common browser, in any version, and names no bot. */
export function isCommonBrowser(userAgent: string): boolean {
  const [, platform, products] = BROWSER.exec(userAgent) ?? [];
  if (platform === undefined || products === undefined) return false;
  if (BOT_PLATFORM.test(platform)) return false;
  return products.split(' ').every((product) => BROWSER_PRODUCTS.has(product.replace(/\/.*/, '')));
}

/** Why a list does not accept a client. The texts omit its value, which may be a credential. */
export interface ListingError {
  readonly message: string;
  readonly hint: string;
}

/** The error for each pattern after the first {@link MAX_BLOCK_PATTERNS}. */
export const TOO_MANY_PATTERNS: ListingError = {
  message: `the block list can contain at most ${MAX_BLOCK_PATTERNS} patterns`,
  hint: 'remove one, or use a limit with match and deny: true',
};

/** Returns whether a client in `block` is a pattern for the user agent. */
export function isUserAgentPattern({ source, value }: ClientPattern): boolean {
  return source.kind === 'header' && source.name === 'user-agent' && value.includes('*');
}

/** Returns whether a value is only the name of a crawler, as robots.txt has it. */
export function isCrawlerName(value: string): boolean {
  return /^[a-z][\w-]*$/i.test(value) && /bot|spider|crawler/i.test(value);
}

/** Compiles patterns into a search that returns the keys of those that a user agent fits. */
export function compileUserAgentPatterns(
  patterns: ReadonlyMap<string, string>,
): (userAgent: string) => readonly string[] {
  const tests = Array.from(patterns, ([key, pattern]) => ({ key, fits: globOf(pattern) }));
  return (userAgent) => {
    const text = comparable(userAgent.slice(0, MAX_COMPARED_LENGTH));
    return tests.filter(({ fits }) => fits(text)).map(({ key }) => key);
  };
}

/** Compiles a pattern into a test for the results of {@link comparable}. */
function globOf(pattern: string): (text: string) => boolean {
  const pieces = pattern.split('*').map((piece) => comparable(percentDecoded(piece)));
  return compileGlob(pieces.join('*'));
}

function comparable(text: string): string {
  return text.toLowerCase().replaceAll('*', LITERAL_STAR);
}

/** Returns why a list does not accept the `*` in a client, or `undefined` if nothing is wrong. */
export function wildcardErrorOf(
  list: 'block' | 'exemption',
  client: ClientPattern,
): ListingError | undefined {
  if (!client.value.includes('*')) return undefined;

  const literal = 'or write %2A for a literal *';
  if (list === 'exemption') {
    return {
      message: 'the exempt list does not support patterns',
      hint: `use the "except" condition of a limit, ${literal}`,
    };
  }
  if (!isUserAgentPattern(client)) {
    const message = 'the block list supports patterns only for header:user-agent';
    return { message, hint: `use a limit with match and deny: true, ${literal}` };
  }

  const hint = 'use the name of the bot, such as header:user-agent=*GPTBot*';
  if (percentDecoded(client.value).length > MAX_PATTERN_LENGTH) {
    return { message: `a pattern must not exceed ${MAX_PATTERN_LENGTH} characters`, hint };
  }
  if (COMMON_BROWSERS.map(comparable).some(globOf(client.value))) {
    return { message: 'this pattern would block common browsers', hint };
  }
  return undefined;
}
