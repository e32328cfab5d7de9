/** The scenario that measures how many TLS handshakes a proxy completes if it has no other work. */
import { once } from 'node:events';
import { connect, createSecureContext } from 'node:tls';
import type { Running } from '../contestant.ts';
import { nowMs, TLS_PARAMETERS } from './burst.ts';
import type { Figure, FloodScenario } from './scenario.ts';
import { cpuMicrosecondsOf, UNREACHED_LIMIT } from './scenario.ts';

const CLIENTS = 50;
const HANDSHAKES_PER_CLIENT = 20;
const HANDSHAKES = CLIENTS * HANDSHAKES_PER_CLIENT;

const secureContext = createSecureContext(TLS_PARAMETERS);

export const NEW_CONNECTIONS_SCENARIO: FloodScenario = {
  id: 'connections',
  title: 'A stream of new TLS connections',
  rounds: 7,
  setting: { counters: undefined, limit: UNREACHED_LIMIT, tls: true, accessLog: false },
  async prepare(proxy) {
    await measureStream(proxy);
    return () => measureStream(proxy);
  },
};

async function measureStream(proxy: Running): Promise<Figure[]> {
  const port = Number(new URL(proxy.origin).port);
  const startMs = nowMs();
  const startCpuMicroseconds = cpuMicrosecondsOf(proxy);

  await Promise.all(Array.from({ length: CLIENTS }, () => connectRepeatedly(port)));

  const seconds = (nowMs() - startMs) / 1_000;
  const cpuMicroseconds = cpuMicrosecondsOf(proxy) - startCpuMicroseconds;
  return [
    { name: 'handshakes per second', value: HANDSHAKES / seconds },
    { name: 'CPU µs per handshake', value: cpuMicroseconds / HANDSHAKES },
  ];
}

/** Completes full handshakes one after another, each on a new connection. */
async function connectRepeatedly(port: number): Promise<void> {
  for (let done = 0; done < HANDSHAKES_PER_CLIENT; done++) {
    const socket = connect({ host: '127.0.0.1', port, secureContext, rejectUnauthorized: false });
    // In TLS 1.3, the client finishes first. A ticket proves that the proxy has finished too.
    await once(socket.resume(), 'session');
    socket.destroy();
  }
}
