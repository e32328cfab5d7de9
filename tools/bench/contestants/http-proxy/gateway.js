/**
 * The gateway that most teams would write in Node.js: fastify receives requests, ioredis runs one
 * Lua script for each, http-proxy forwards them, prom-client counts them, and pino logs failures.
 * It runs the same script and sends the same headers as nginx does in this benchmark.
 *
 * Its only argument is a JSON object with the settings, which ../http-proxy.ts provides.
 */
import { readFileSync } from 'node:fs';
import { Agent } from 'node:http';
import Fastify from 'fastify';
import httpProxy from 'http-proxy';
import { Redis } from 'ioredis';
import { pino } from 'pino';
import { Counter, collectDefaultMetrics, Histogram, register } from 'prom-client';

const { port, upstreamPort, redisPort, limit, windowSeconds } = JSON.parse(process.argv[2]);
const POLICY = `"per-key";q=${limit};w=${windowSeconds}`;

const logger = pino({ level: 'warn' });

collectDefaultMetrics();
const decisions = new Counter({
  name: 'decisions_total',
  help: 'Rate limit decisions.',
  labelNames: ['decision'],
});
const durations = new Histogram({
  name: 'request_duration_seconds',
  help: 'Time until the end of the response.',
  labelNames: ['code'],
});

// Auto-pipelining sends the commands of one iteration of the event loop in a single write.
const redis = new Redis({ host: '127.0.0.1', port: redisPort, enableAutoPipelining: true });
redis.defineCommand('slidingWindow', {
  numberOfKeys: 1,
  lua: readFileSync(new URL('../sliding-window.redis.lua', import.meta.url), 'utf8'),
});

const proxy = httpProxy.createProxyServer({
  target: `http://127.0.0.1:${upstreamPort}`,
  agent: new Agent({ keepAlive: true }),
  xfwd: true,
});
proxy.on('error', (error, _request, response) => {
  logger.warn({ reason: error.message }, 'upstream failed');
  if (!response.headersSent) response.writeHead(502);
  response.end();
});

/** Charges one request to an API key. Rejects if Redis fails, which results in a 500. */
async function decide(apiKey) {
  const key = `http-proxy:${apiKey}`;
  const [allowed, remaining, resetMs] = await redis.slidingWindow(key, limit, windowSeconds * 1000);
  return { isAllowed: allowed === 1, remaining, resetSeconds: Math.ceil(resetMs / 1000) };
}

async function limitAndForward(request, reply) {
  const stopTimer = durations.startTimer();
  const { isAllowed, remaining, resetSeconds } = await decide(request.headers['x-api-key']);
  decisions.inc({ decision: isAllowed ? 'allowed' : 'denied' });

  // http-proxy writes the response itself, so fastify must leave it alone.
  const response = reply.hijack().raw;
  response.once('finish', () => stopTimer({ code: response.statusCode }));
  response.setHeader('ratelimit-policy', POLICY);
  response.setHeader('ratelimit', `"per-key";a=${remaining};w=${resetSeconds}`);

  if (isAllowed) proxy.web(request.raw, response);
  else response.writeHead(429, { 'retry-after': resetSeconds }).end();
}

const app = Fastify();
// Request bodies stay unread, so that http-proxy can stream them.
app.removeAllContentTypeParsers();
app.addContentTypeParser('*', (_request, _body, done) => done(null));
app.get('/metrics', () => register.metrics());
app.all('/*', limitAndForward);
await app.listen({ host: '127.0.0.1', port });
