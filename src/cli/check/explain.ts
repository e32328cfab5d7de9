/**
 * `sluice explain`: prints which route, limits and keys apply to a request, without a running
 * instance.
 */

import type { ExplainedRequest } from '../../admin/explain.ts';
import { explainRequest } from '../../admin/explain.ts';
import { systemClock } from '../../base/clock.ts';
import { silentLogger } from '../../base/logger.ts';
import { AddressFiles } from '../../base/network/address-files.ts';
import { GeoIp } from '../../base/network/geoip.ts';
import { plural } from '../../base/text/plural.ts';
import { printable, printableJson } from '../../base/text/printable.ts';
import { formatDuration } from '../../base/units.ts';
import { silentTelemetry } from '../../base/vocabulary/telemetry.ts';
import type { Config } from '../../config/config.ts';
import { Callers } from '../../customers/callers.ts';
import type { JwtResult } from '../../customers/jwt-verifier.ts';
import { ListedKinds } from '../../customers/list-readers.ts';
import { Records } from '../../customers/records/records.ts';
import type { Explanation } from '../../limiter/deciding/request-decision.ts';
import { createOfflineLimiter, offlineErrorLog } from '../../limiter/limiter.ts';
import { unknownCustomer } from '../../limiter/responses/problem.ts';
import { compileRoutes } from '../../proxy/compile-routes.ts';
import { Router } from '../../proxy/router.ts';
import { LocalStrategy } from '../../sharing/local/local-strategy.ts';
import { configFromFile } from '../configs.ts';
import { requireConfigFile } from '../find-config-file.ts';
import { print, usageError } from '../program.ts';

/** The flags of `sluice explain`, which are named like those of curl. */
export interface ExplainFlags {
  readonly config?: string;
  readonly request: string;
  /** `name: value` lines. */
  readonly header: readonly string[];
  readonly clientIp: string;
  readonly json?: boolean;
}

/**
 * Prints the explanation. Returns the exit code, which is 1 if the configuration is missing or has
 * errors.
 * @throws SluiceError SLUICE_USAGE if the method, the URL, a header or the address is invalid
 */
export async function explainCommand(url: string, flags: ExplainFlags): Promise<number> {
  const file = requireConfigFile(undefined, flags.config, 'sluice explain --config FILE URL');
  if (file === undefined) return 1;

  const loaded = configFromFile(file);
  if (loaded === undefined) return 1;
  const request = { method: methodOf(flags.request), url: absolute(url), clientIp: flags.clientIp };
  const headers = parseHeaders(flags.header);
  const token = await verifyToken(loaded.config, headers['authorization']?.join(', '));
  const explanation = explainOffline(loaded.config, { ...request, headers }, token);
  await print(flags.json === true ? `${printableJson(explanation, 2)}\n` : describe(explanation));
  return 0;
}

/**
 * Verifies the JWT in an Authorization header, as an instance would. Downloads keys only if the JWT
 * names a configured issuer, and prints a warning if that fails.
 */
async function verifyToken({ jwt }: Config, authorization: string | undefined): Promise<JwtResult> {
  if (jwt === undefined || authorization === undefined) return 'absent';

  const { JwtVerifier } = await import('../../customers/jwt-verifier.ts');
  const errors = offlineErrorLog(systemClock);
  const verifier = new JwtVerifier(jwt, systemClock, silentLogger, errors);
  const withoutKeys = await verifier.read(authorization, '');
  if (withoutKeys !== 'unavailable') return withoutKeys;

  await verifier.start();
  verifier.close();
  const token = await verifier.read(authorization, '');
  if (token === 'unavailable') {
    const causes = verifier
      .issuersWithoutKeys()
      .map(({ issuer, reason }) => `${issuer}: ${reason}`);
    process.stderr.write(
      `sluice: warning: cannot verify the token (${printable(causes.join('; '))}). This is the ` +
        'result for an instance without the keys; to ask a running instance, ' +
        'use POST /v1/explain\n',
    );
  }
  return token;
}

/**
 * Route, limits and keys of a request under a configuration that no instance runs.
 * @param token what the Authorization header of the request proves
 * @throws SluiceError SLUICE_USAGE if the gateway would respond with 400
 */
function explainOffline(config: Config, request: ExplainedRequest, token: JwtResult): Explanation {
  // An explanation reads no counters.
  const strategy = new LocalStrategy({
    clock: systemClock,
    maxKeys: 1,
    telemetry: silentTelemetry,
  });
  const records = new Records(systemClock);
  const tokens = config.jwt && { read: () => token };
  const callers = new Callers(config, { records, listedKinds: new ListedKinds(records), tokens });
  const limits = createOfflineLimiter(strategy, systemClock).compile(
    config.limits.values(),
    'none',
    callers,
  );
  const routes = compileRoutes(config.routes, limits);
  const geoIp = GeoIp.read(config.geoip);
  const files = AddressFiles.read(config);
  const router = new Router(routes, config.clientIpHeader, geoIp, files);
  return explainRequest(router, request);
}

/** The syntax of methods and of the names of headers (RFC 9110, section 5.6.2). */
const TOKEN = /^[!#$%&'*+.^_`|~0-9A-Za-z-]+$/;
/** What a field value may hold, tabs included (RFC 9110, section 5.5). */
const FIELD_VALUE = /^[\t\x20-\x7e\x80-\u{10ffff}]*$/u;

function methodOf(text: string): string {
  if (!TOKEN.test(text)) throw usageError(`-X ${JSON.stringify(text)} is not a method`);
  return text.toUpperCase();
}

/** The URL with its scheme, as for a request through the proxy. */
function absolute(url: string): string {
  const shown = JSON.stringify(url);
  if (url.startsWith('/')) throw usageError(`${shown} has no host (write http://localhost${url})`);
  if (/^(?!https?:)[a-z][a-z0-9+.-]*:\/\//i.test(url))
    throw usageError(`${shown} is not an http URL`);
  const text = /^https?:\/\//i.test(url) ? url : `http://${url}`;
  if (!URL.canParse(text)) throw usageError(`${shown} is not a URL`);
  return text;
}

function parseHeaders(lines: readonly string[]): Record<string, readonly string[]> {
  const headers: Record<string, readonly string[]> = {};
  for (const line of lines) {
    const colon = line.indexOf(':');
    const name = line.slice(0, Math.max(0, colon)).trim().toLowerCase();
    const value = line.slice(colon + 1).trim();
    if (!TOKEN.test(name) || !FIELD_VALUE.test(value)) {
      throw usageError(`-H ${JSON.stringify(line)} is not a header (write -H 'name: value')`);
    }
    headers[name] = [...(headers[name] ?? []), value];
  }
  return headers;
}

function describe(explanation: Explanation): string {
  const { method, host, path, clientIp, route, upstream, response, limits } = explanation;
  const lines = [
    `request   ${method} ${path}${host === '' ? '' : ` on ${host}`} from ${clientIp}`,
    `route     ${route ?? 'none (404)'}`,
  ];
  if (upstream !== undefined) lines.push(`upstream  ${upstream}`);
  if (explanation.priority !== undefined) lines.push(`priority  ${explanation.priority}`);
  if (response !== undefined) lines.push(`response  ${response}`);
  if (response === `401 ${unknownCustomer().response.detail}`) {
    lines.push(
      '          unless the customer was added through the admin ' +
        'API (to check, use POST /v1/explain)',
    );
  }
  if (route !== undefined && limits.length === 0) lines.push('limits    none');
  for (const limit of limits) lines.push('', ...limitLines(limit));
  return `${lines.join('\n')}\n`;
}

function limitLines(limit: Explanation['limits'][number]): string[] {
  const mode = limit.mode === 'shadow' ? ', shadow mode' : '';
  const lines = [
    `limit     ${limit.limit} (${limit.sharing}, on failure ${limit.onFailure}${mode})`,
  ];
  if (!limit.applies) lines.push(`  does not apply: ${limit.reason ?? ''}`);
  if (limit.key !== undefined) lines.push(`  key      ${limit.key}`);
  if (limit.name !== undefined) lines.push(`  name     ${limit.name}`);
  if (limit.override !== undefined) lines.push(`  override ${limit.override}`);
  if (!limit.applies) return lines;

  for (const policy of limit.policies) lines.push(`  policy   ${policy}`);
  lines.push(`  cost     ${limit.cost ?? 'depends on the response'}`);
  if (limit.waitMs !== undefined) lines.push(`  wait     at most ${formatDuration(limit.waitMs)}`);
  if (limit.fairClient !== undefined) lines.push(`  fair     client ${limit.fairClient}`);
  if (limit.priority !== undefined)
    lines.push(`  priority ${limit.priority}, unless the route sets a priority`);
  if (limit.otherwise !== undefined) lines.push(`  denied   ${limit.otherwise}`);
  if (limit.ban !== undefined) {
    const { forMs, after } = limit.ban;
    const denials = plural(after, 'denial');
    lines.push(`  ban      for ${formatDuration(forMs)} after ${denials}`);
  }
  if (limit.follow) lines.push('  follow   a 429 from the upstream pauses this key');
  for (const counter of limit.counters) lines.push(`  counter  ${counter}`);
  return lines;
}
