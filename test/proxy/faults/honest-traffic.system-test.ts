/**
 * The defenses of Sluice do not harm ordinary clients. This is a short run, with a fixed seed.
 *
 * Visitors send seeded random uploads, downloads, event streams and tunnels of up to 12 MiB. They
 * reuse their connections, and some of them read slowly. They use HTTP/1.1 and HTTP/2, with and
 * without TLS, directly and through HAProxy. Meanwhile, Sluice reloads its configuration, and it
 * shuts down during the last transfers.
 *
 * Both ends compare every byte. The test also fails if Sluice refuses or retries a request, closes
 * a connection as a defense, or logs a warning. If Sluice harms an honest client in a new way, add
 * that client's pattern to `transfers.ts`.
 */
import { it } from 'node:test';
import { chosenSeed } from '../../support/inputs/random-runs.ts';
import { HONEST_TRANSPORTS, playHonestTraffic } from './honest-traffic.ts';

const STEPS = 20;

for (const transport of HONEST_TRANSPORTS) {
  it(`honest transfers arrive whole, with ${transport} and seed ${chosenSeed}`, async (t) => {
    t.diagnostic(await playHonestTraffic(transport, chosenSeed, STEPS));
  });
}
