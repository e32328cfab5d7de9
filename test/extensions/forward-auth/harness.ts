/** The listener for forward auth on a real socket, with a stand-in for the limits. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { RequestDecider } from '../../../src/extensions/forward-auth/forward-auth.ts';
import { forwardAuthRules } from '../../../src/extensions/forward-auth/forward-auth-rules.ts';
import { forwardAuthService } from '../../../src/extensions/forward-auth/forward-auth-service.ts';
import { UNLIMITED } from '../../../src/limiter/deciding/request-decision.ts';
import { Gateway } from '../../../src/proxy/gateway.ts';
import type { Reply, RequestOptions } from '../../support/clients/http.ts';
import { request } from '../../support/clients/http.ts';
import { SERVER, snapshotOf } from '../../support/instances/proxy.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';

const LOOPBACK = { host: '127.0.0.1', port: 0 };

interface CheckServiceOptions {
  /** Decides on each request. Default: allows everything. */
  readonly check?: RequestDecider;
  readonly token?: string | undefined;
}

interface RunningCheckService extends AsyncDisposable {
  readonly port: number;
  call(options: Omit<RequestOptions, 'port'>): Promise<Reply>;
}

/** Starts the listener on a free port. */
export async function startCheckService({
  check = async () => UNLIMITED,
  token,
}: CheckServiceOptions = {}): Promise<RunningCheckService> {
  const errors = errorLogOf(silentLogger);
  const gateway = new Gateway({
    clock: systemClock,
    random: seededRandom(1),
    telemetry: {
      ...silentTelemetry,
      requestFinished: () => assert.fail('a check is not a request of the proxy'),
    },
    logger: silentLogger,
    errors,
    server: SERVER,
    snapshot: snapshotOf({}),
    connectionBytes: 100_000_000,
  });
  await gateway.listen(LOOPBACK);
  const rules = forwardAuthRules({
    admin: { listen: LOOPBACK, token },
    forwardAuth: undefined,
  });
  const service = forwardAuthService(check, () => rules, {
    clock: systemClock,
    logger: silentLogger,
    errors,
  });
  const { port } = await gateway.serveAt(LOOPBACK, service, 'forwardAuth.listen');
  return {
    port,
    call: (options) => request({ port, ...options }),
    [Symbol.asyncDispose]: async () => void (await gateway.drain(0)),
  };
}
