/**
 * Plays a trusted proxy with many clients, until the standard input closes. It sends each request
 * when it is due, however slow the responses are, and never retries. It prints each request as a
 * line of JSON. It is passed to `node -e`, so it imports only types from the project.
 *
 * A request of a group with one connection waits for the previous response. Its `sentAt` is the
 * time at which it began to wait.
 */
import { lookup } from 'node:dns/promises';
import { createWriteStream } from 'node:fs';
import { Agent, get } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LoggedRequest } from './findings.ts';
import type { Clients } from './traffic.ts';

const TIMEOUT_MS = 15_000;
/** A shorter tick costs much more CPU time, because each request then wakes several processes. */
const TICK_MS = 50;
const FLUSH_MS = 1000;

const url = new URL(process.argv[1] ?? '');
// A lookup for each connection would make a burst of new connections wait for DNS.
const { address: hostname } = await lookup(url.hostname);
const groups: Clients[] = JSON.parse(process.argv[2] ?? '');
const pool = new Agent({ keepAlive: true, scheduling: 'fifo' });
const senders = groups.map((clients) => ({
  ...clients,
  agent: clients.hasOneConnection ? new Agent({ keepAlive: true, maxSockets: 1 }) : pool,
}));
// `process.stdout` would block the sender while the pipe is full.
const log = createWriteStream('', { fd: 1 });

function send(agent: Agent, key: string, address: string): void {
  const sentAt = Date.now();
  const headers = { 'x-api-key': key, 'x-forwarded-for': address };
  const outcome = new Promise<string>((resolve) => {
    const fail = (error: Error): void => resolve(error.message);
    const options = { hostname, agent, headers, timeout: TIMEOUT_MS };
    const request = get(url, options, (response) => {
      response.on('error', fail).on('end', () => resolve(String(response.statusCode)));
      response.resume();
    });
    request.on('error', fail).on('timeout', () => request.destroy(new Error('timeout')));
  });
  void outcome.then((result) => {
    const logged: LoggedRequest = { sentAt, receivedAt: Date.now(), key, address, result };
    log.write(`${JSON.stringify(logged)}\n`);
  });
}

const sent = groups.map(() => 0);

function sendDueRequests(seconds: number): void {
  for (const [group, { name, perSecond, keys, addresses, agent }] of senders.entries()) {
    const due = Math.floor(seconds * perSecond);
    for (let number = sent[group] ?? 0; number < due; number++) {
      const host = number % addresses;
      // These addresses of 100.64.0.0/10 appear only in the header.
      send(
        agent,
        `${name}-${number % keys}`,
        `100.${100 + group}.${Math.floor(host / 256)}.${host % 256}`,
      );
    }
    sent[group] = due;
  }
}

// Each write passes through the kubelet and the API server, so the lines go out in batches.
log.cork();
const flushing = setInterval(() => {
  log.uncork();
  log.cork();
}, FLUSH_MS);

process.stdin.resume();
const startedAt = performance.now();
while (!process.stdin.readableEnded) {
  sendDueRequests((performance.now() - startedAt) / 1000);
  await sleep(TICK_MS);
}

// Idle connections do not keep the process alive, so it ends after the last response.
clearInterval(flushing);
log.uncork();
