/** Runs the request path before clients do, so that their first requests are not slow. */
import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer } from 'node:net';
import { quickConfig } from '../config/quick-config.ts';
import { reasonOf } from '../core/errors.ts';
import { ErrorLog } from '../core/logger.ts';
import { loadWarmUpCalls, warmUpConfig } from '../envoy/warm-up-calls.ts';
import type { DataPlaneOptions } from './data-plane.ts';
import { DataPlane } from './data-plane.ts';

/** With a single gateway, V8 would compile code for this one only, and again for the next. */
const GATEWAYS = 4;
const ROUND_MS = 225;
/** V8 compiles code after a number of calls, so a busy machine needs more than one round. */
const MIN_REQUESTS_PER_GATEWAY = 250;
/** Limits the delay of the start to about nine seconds. */
const MAX_ROUNDS_PER_GATEWAY = 10;
const CONNECTIONS = 16;
/** `exclusive`: other workers do not accept connections to it. */
const LOOPBACK = { host: '127.0.0.1', port: 0, exclusive: true };
const REQUEST =
  'GET /warm-up?a=b HTTP/1.1\r\nHost: localhost\r\nAccept: */*\r\nUser-Agent: sluice\r\n\r\n';
const RESPONSE = 'HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 3\r\n\r\nok\n';

/**
 * Sends requests through temporary gateways until V8 has compiled the code: the first 1,000
 * requests of a process take several times as long as later ones. This takes a second, or longer on
 * a busy machine. The requests reach no upstream, and are not charged, counted or logged. Never
 * rejects.
 */
export async function warmUp(options: DataPlaneOptions): Promise<void> {
  if (process.env['SLUICE_WARM_UP'] === 'off') return;
  const { clock, logs, config } = options;
  const logger = logs.logger.child({}, { level: 'silent' });
  const upstream = createServer((socket) => void respond(socket, () => RESPONSE));
  let requests = 0;
  try {
    await new Promise<void>((resolve, reject) =>
      upstream.once('error', reject).listen(LOOPBACK, resolve),
    );
    const origin = `http://127.0.0.1:${(upstream.address() as AddressInfo).port}`;
    const quick = quickConfig({ upstream: origin, limit: '1000000/1s', env: {} });
    if ('errors' in quick) throw new Error(quick.errors.join());
    for (let i = 0; i < GATEWAYS; i++) {
      // Envoy waits only 20 ms, so one gateway gets its calls even if there are routes.
      const service = i === 0 || config.routes.length === 0 ? config.rateLimitService : undefined;
      const callOf = service && (await loadWarmUpCalls());
      const ofProxy = { ...quick.config, listen: LOOPBACK, log: config.log };
      const dataPlane = await DataPlane.create({
        ...options,
        config: service ? warmUpConfig(ofProxy, service) : ofProxy,
        logs: { ...logs, logger, writeAccess: () => {} },
        supervisorStrategies: undefined,
      });
      const { port } = await dataPlane.listen();
      const enoughRequests = requests + MIN_REQUESTS_PER_GATEWAY;
      const clients = Array.from({ length: CONNECTIONS }, () => {
        let calls = 0;
        const next = (): string => {
          requests++;
          return callOf === undefined ? REQUEST : callOf(calls++);
        };
        const client = respond(connect(port, LOOPBACK.host), next);
        client.write(next(), 'latin1');
        return client;
      });

      for (let round = 0; round < MAX_ROUNDS_PER_GATEWAY && requests < enoughRequests; round++) {
        await new Promise<void>((resolve) => clock.after(ROUND_MS, resolve));
      }

      for (const client of clients) client.destroy();
      await dataPlane.drain();
      await dataPlane.close();
    }
    logs.logger.debug({ requests }, 'warmed up');
  } catch (error) {
    new ErrorLog(clock, logs.logger).reportIfBug('warm-up', error);
    logs.logger.debug({ reason: reasonOf(error) }, 'warm-up failed');
  }
  upstream.close();
}

/** Writes the next text whenever data arrives. */
function respond(socket: Socket, next: () => string): Socket {
  return socket.on('error', () => {}).on('data', () => socket.write(next(), 'latin1'));
}
