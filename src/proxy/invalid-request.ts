/** Describes a request that could not be parsed, for the metrics and the access log. */
import { untranslated } from '../base/network/translated-address.ts';
import type { Telemetry } from '../base/vocabulary/telemetry.ts';
import type { ClientConnection } from '../http/connections/client-connection.ts';
import type { HttpError } from '../http/problems/http-errors.ts';
import { loggedPath } from '../request/request-target.ts';

/** Captures the method and the target from the first bytes of a request that is not valid. */
const REQUEST_START = /^\s*([!-~]{1,32}) (\S*)/;

/** Counts and logs a request that has no exchange. `start` has its first bytes. */
export function reportInvalidRequest(
  telemetry: Telemetry,
  client: ClientConnection,
  error: HttpError,
  start: string,
): void {
  const [, method = '', target = ''] = REQUEST_START.exec(start) ?? [];
  telemetry.requestFinished({
    route: '',
    outcome: 'error',
    status: error.status,
    method,
    path: loggedPath(target),
    clientIp: untranslated(client.peer),
    violated: [],
    upstream: undefined,
    durationMs: 0,
    decisionMs: 0,
    upstreamMs: undefined,
    bytesIn: 0,
    bytesOut: error.body.length,
    error: error.code,
    upstreamError: undefined,
    traceId: undefined,
  });
}
