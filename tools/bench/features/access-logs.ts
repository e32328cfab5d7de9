/** Makes up the access log of a website from a seed, in the formats that `sluice replay` reads. */
import type { Random } from '../../../src/base/random.ts';

/** One request, before it is written in a format. */
interface Visit {
  readonly at: Date;
  readonly client: string;
  readonly target: string;
  readonly agent: string;
  readonly durationMs: number;
}

/** The size and the format of a log. */
export interface LogShape {
  readonly format: keyof typeof FORMATS;
  readonly lines: number;
  /** The length of a parameter that is added to each target, as in a flood with long URLs. */
  readonly padding?: number;
}

const START_MS = Date.UTC(2026, 11, 16, 9);
const REQUESTS_PER_SECOND = 50;
const LINES_PER_CLIENT = 50;
/** One in this many clients has an IPv6 address. */
const IPV6_EVERY = 10;
const STATIC_SHARE = 0.3;
const HOST = 'shop.example';
const AGENTS = [
  'Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/141.0',
  'Mozilla/5.0 (iPhone; CPU iPhone OS 18_6 like Mac OS X) AppleWebKit/605.1.15 Mobile/15E148',
  'Mozilla/5.0 (X11; Linux x86_64; rv:143.0) Gecko/20100101 Firefox/143.0',
  'curl/8.14.1',
];

const FORMATS = {
  combined: ({ at, client, target, agent }: Visit): string =>
    `${client} - - [${commonLogTime(at)} +0000] "GET ${target} HTTP/1.1" 200 5120 ` +
    `"https://${HOST}/" "${agent}"`,
  'nginx-json': ({ at, client, target, agent, durationMs }: Visit): string =>
    JSON.stringify({
      msec: ((at.getTime() + durationMs) / 1_000).toFixed(3),
      remote_addr: client,
      request: `GET ${target} HTTP/1.1`,
      status: '200',
      body_bytes_sent: '5120',
      request_time: (durationMs / 1_000).toFixed(3),
      http_host: HOST,
      http_referer: `https://${HOST}/`,
      http_user_agent: agent,
    }),
  caddy: ({ at, client, target, agent, durationMs }: Visit): string =>
    JSON.stringify({
      level: 'info',
      ts: (at.getTime() + durationMs) / 1_000,
      logger: 'http.log.access',
      msg: 'handled request',
      request: {
        remote_ip: client,
        remote_port: '41342',
        client_ip: client,
        proto: 'HTTP/2.0',
        method: 'GET',
        host: HOST,
        uri: target,
        headers: { 'User-Agent': [agent], Accept: ['*/*'], 'Accept-Encoding': ['gzip, br'] },
      },
      duration: durationMs / 1_000,
      size: 5_120,
      status: 200,
    }),
  haproxy: ({ at, client, target, durationMs }: Visit): string =>
    `Dec 16 09:00:00 lb haproxy[14]: ${client}:41342 ` +
    `[${commonLogTime(at)}${at.toISOString().slice(-5, -1)}] web app/app1 0/0/1/2/${durationMs} ` +
    `200 5120 - - ---- 1/1/0/0/0 0/0 "GET ${target} HTTP/1.1"`,
  envoy: ({ at, client, target, agent, durationMs }: Visit): string =>
    `[${at.toISOString()}] "GET ${target} HTTP/1.1" 200 - 0 5120 ${durationMs} 2 "${client}" ` +
    `"${agent}" "cc21d9b0-cf5c-432b-8c7e-98aeb7988cd2" "${HOST}" "10.0.2.1:80"`,
  aws: ({ at, client, target, agent, durationMs }: Visit): string =>
    `https ${new Date(at.getTime() + durationMs).toISOString()} app/shop/50dc6c495c0c9188 ` +
    `${client}:41342 10.0.2.1:80 0.000 ${durationMs / 1_000} 0.000 200 200 34 5120 ` +
    `"GET https://${HOST}:443${target} HTTP/1.1" "${agent}" - - - "Root=1-58337262" "-" "-" 0 ` +
    `${at.toISOString()} "forward" "-" "-"`,
};

/** Returns the text of a log. A few clients send most requests, as on a real site. */
export function accessLog({ format, lines, padding = 0 }: LogShape, random: Random): string {
  const clients = Array.from({ length: lines / LINES_PER_CLIENT }, (_, i) => addressOf(i, random));
  const suffix = padding === 0 ? '' : `?state=${random.hex(padding / 2)}`;

  let atMs = START_MS;
  return Array.from({ length: lines }, () => {
    atMs += (random.next() * 2_000) / REQUESTS_PER_SECOND;
    // The share of a client is inversely proportional to its rank (Zipf's law).
    const rank = Math.floor((clients.length + 1) ** random.next()) - 1;
    const line = FORMATS[format]({
      at: new Date(atMs),
      client: clients[rank] ?? '',
      target: targetOf(random) + suffix,
      agent: AGENTS[rank % AGENTS.length] ?? '',
      durationMs: 3 + random.below(200),
    });
    return `${line}\n`;
  }).join('');
}

function addressOf(index: number, random: Random): string {
  const isIpv6 = index % IPV6_EVERY === IPV6_EVERY - 1;
  if (isIpv6) return `2001:db8:${random.hex(2)}:${random.hex(2)}::${1 + random.below(999)}`;
  return `198.${18 + random.below(2)}.${random.below(256)}.${random.below(256)}`;
}

function targetOf(random: Random): string {
  if (random.next() < STATIC_SHARE) return `/assets/${random.below(300)}.png`;
  if (random.next() < 0.5) return `/products/${random.below(5_000)}`;
  return `/api/search?q=${random.hex(4)}&page=${random.below(10)}`;
}

/** Formats a time as `16/Dec/2026:09:00:00`. */
function commonLogTime(at: Date): string {
  const [, day, month, year, time] = at.toUTCString().split(' ');
  return `${day}/${month}/${year}:${time}`;
}
