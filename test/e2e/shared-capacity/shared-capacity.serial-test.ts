/**
 * One hostile client plays random moves against the configurations in the guides, while three
 * known clients send light requests. It must not take what they share with it: see "What one client
 * cannot take" in docs/concepts/guarantees.md. The test needs an idle machine, because a light
 * request fails if it waits for longer than the guides allow.
 *
 * To play other moves, set SLUICE_SEED.
 */
import assert from 'node:assert/strict';
import { request as httpRequest } from 'node:http';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { parse } from 'yaml';
import { seededRandom } from '../../../src/base/random.ts';
import { request } from '../../support/clients/http.ts';
import { GUIDES, inMidMonth, readFinalFile } from '../../support/docs/guide.ts';
import { readRecipe } from '../../support/docs/markdown.ts';
import { chosenSeed } from '../../support/inputs/random-runs.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { MID_MONTH } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { Adversary, CHAT_PATH } from './adversary.ts';
import type { ApplicationOptions, Books } from './application.ts';
import { MODEL, startApplication } from './application.ts';
import type { Credential } from './moves.ts';
import { credentialHeaders, hugeCall, PREFLIGHT_HEADERS, stallsInSmallBody } from './moves.ts';

const SELLING = 'docs/guides/sell-an-api.md';

const HOSTILE_KEY = 'sk-hostile';
const LIGHT_CLIENTS = [
  { key: 'sk-ada', address: '127.0.0.11' },
  { key: 'sk-bob', address: '127.0.0.12' },
  { key: 'sk-cyd', address: '127.0.0.13' },
];

/** In each step, every light client sends a request. An attack outlasts the `wait` of 5 seconds. */
const STEPS = 100;
const STEP_MS = 80;
/** The most requests that a light client has open, so that it stays light on a slow machine. */
const LIGHT_CONCURRENCY = 3;
/** The number of times that the adversary gets a new quota. */
const WINDOWS = 25;
const QUOTA_TOKENS = 50_000;

/** The settings of a guide that the tests change. */
interface Recipe {
  redis?: object;
  server?: object;
  customers?: string;
  upstreams: Record<string, { servers: string[] }>;
  routes: { match?: object; respond?: object; limits?: string[]; requireCustomer?: boolean }[];
  limits: Record<string, object>;
}

function recipeOf(title: string, guide: string): Recipe {
  return parse(inMidMonth(readRecipe(title, guide)));
}

/** Returns the guide's file without the limits of each tenant, so that `fair` alone must hold. */
function recipeForTenants(): Recipe {
  const recipe: Recipe = parse(readFinalFile(GUIDES.tenants).replaceAll('x-tenant', 'x-api-key'));
  delete recipe.limits['requests'];
  delete recipe.limits['per-tenant'];
  for (const route of recipe.routes) {
    route.limits = (route.limits ?? []).filter((name) => name in recipe.limits);
  }
  return recipe;
}

/** Requires a customer on all routes, and answers preflights on a route of their own. */
function requireCustomers({ routes }: Recipe): void {
  for (const route of routes) route.requireCustomer = true;
  routes.unshift({ match: { method: 'OPTIONS' }, respond: { status: 200 } });
}

/** Adds a limit to all routes that have limits. */
function addLimit(recipe: Recipe, name: string, limit: object): void {
  recipe.limits[name] = limit;
  for (const route of recipe.routes) route.limits?.push(name);
}

/** A gateway with its application, its light clients and its adversary. */
interface Site extends AsyncDisposable {
  readonly gateway: Gateway;
  readonly books: Books;
  readonly adversary: Adversary;
  /** The method of each light request, with its status or the message of its error. */
  readonly results: string[];
  /** Sends a request of each light client, and never rejects. */
  visit(method: 'POST' | 'OPTIONS'): Promise<void>;
}

async function startSite(
  recipe: Recipe,
  header: Credential['header'],
  options: ApplicationOptions = {},
): Promise<Site> {
  await using stack = new AsyncDisposableStack();
  const books: Books = { reportedTokens: 0, inProgress: 0, moves: [] };
  const application = stack.use(await startApplication(options, books));
  for (const upstream of Object.values(recipe.upstreams)) upstream.servers = [application.url];
  if (recipe.redis !== undefined) {
    // A busy machine must not look like an outage of Redis.
    recipe.redis = { url: stack.use(await startRedis()).url, timeout: '10s' };
  }

  const config = { ...recipe, listen: '127.0.0.1:0', admin: { listen: '127.0.0.1:0' } };
  const gateway = stack.use(
    await startAsChildProcess({ config, env: { OPENAI_API_KEY: 'sk-operator' } }),
  );
  if (recipe.customers !== undefined) {
    for (const key of [HOSTILE_KEY, ...LIGHT_CLIENTS.map((client) => client.key)]) {
      await admin(gateway, 'PUT', `/v1/customers/${key}`, JSON.stringify({ team: key }));
    }
  }

  const results: Site['results'] = [];
  const visit: Site['visit'] = async (method) => {
    const requests = LIGHT_CLIENTS.map(({ key, address }) =>
      sendLightRequest(gateway.port, address, method, credentialHeaders({ header, key })),
    );
    for (const result of await Promise.all(requests)) results.push(`${method} ${result}`);
  };
  // The gateway gets to know the light clients.
  await visit('POST');
  assert.deepEqual(results, ['POST 200', 'POST 200', 'POST 200']);

  const credential = { header, key: HOSTILE_KEY };
  const adversary = stack.use(new Adversary(gateway.port, seededRandom(chosenSeed), credential));
  const owned = stack.move();
  const dispose = () => owned.disposeAsync();
  return { gateway, books, adversary, results, visit, [Symbol.asyncDispose]: dispose };
}

function sendLightRequest(
  port: number,
  localAddress: string,
  method: 'POST' | 'OPTIONS',
  credential: Record<string, string>,
): Promise<number | string> {
  const isCall = method === 'POST';
  const headers = isCall
    ? { ...credential, 'content-type': 'application/json' }
    : PREFLIGHT_HEADERS;
  const body = isCall ? JSON.stringify({ model: MODEL, max_tokens: 100, messages: [] }) : undefined;
  const target = { host: '127.0.0.1', port, path: CHAT_PATH, localAddress, agent: false };
  return new Promise((resolve) => {
    const fail = ({ message }: Error): void => resolve(message);
    httpRequest({ ...target, method, headers, signal: AbortSignal.timeout(30_000) }, (response) => {
      response.on('error', fail).on('end', () => resolve(response.statusCode ?? 'no status'));
      response.resume();
    })
      .on('error', fail)
      .end(body);
  });
}

async function admin(gateway: Gateway, method: string, path: string, body = ''): Promise<string> {
  const headers = { 'Content-Type': 'application/json' };
  const reply = await request({ port: gateway.adminPort, method, path, headers, body });
  assert.ok(reply.status < 300, `${method} ${path}: ${reply.status} ${reply.text()}`);
  return reply.text();
}

/** Ends the requests of the adversary, and waits until no work is left of them. */
async function endAttack({ adversary, gateway, books }: Site): Promise<void> {
  await adversary.leave();
  await eventually('all requests have ended', async () => {
    const inFlight = await metric(gateway.adminUrl, /^sluice_requests_in_flight/);
    return inFlight === 0 && books.inProgress === 0;
  });
}

function assertLightClientsServed({ results, books, gateway }: Site): void {
  assert.ok(books.moves.length > 0, 'no request of the adversary has reached the application');
  assert.doesNotMatch(gateway.stdout(), /"stack":/);

  const failures = results.filter((result) => !result.endsWith(' 200'));
  assert.ok(
    failures.length <= results.length / 100,
    `${failures.length} of ${results.length} light requests failed: ${[...new Set(failures)]}`,
  );
}

/** Attacks a limit with `fair`. */
async function attackCapacity(site: Site): Promise<void> {
  const { adversary, books } = site;
  const visits: Promise<void>[] = [];
  for (let step = 1; step <= STEPS; step++) {
    adversary.play();
    visits.push(site.visit(step % 5 === 0 ? 'OPTIONS' : 'POST'));
    await Promise.all([sleep(STEP_MS), visits.at(-LIGHT_CONCURRENCY)]);
  }
  await Promise.all(visits);
  await endAttack(site);
  assertLightClientsServed(site);

  const admitted = adversary.moves.filter((_, index) => books.moves.includes(index));
  assert.deepEqual(admitted.filter(stallsInSmallBody), [], 'the application waited for a body');
}

/**
 * Attacks the limit `shared`. The adversary soon uses up its quota in the limit `ownLimit`, so a
 * reset of its counter begins a new window after a few moves.
 */
async function attackBudget(site: Site, ownLimit: string, unitsPerToken: number): Promise<void> {
  const { adversary, books, gateway } = site;
  /** The tokens that the shared budget has lost in addition to those that were reported. */
  const readExcess = async (): Promise<number> => {
    const { counters } = JSON.parse(await admin(gateway, 'GET', '/v1/limits/shared/keys/global'));
    return (counters[0].limit - counters[0].remaining) / unitsPerToken - books.reportedTokens;
  };

  let earlierExcess = 0;
  for (let window = 0; window < WINDOWS; window++) {
    const firstMove = adversary.moves.length;
    const visits: Promise<void>[] = [];
    for (let step = 0; step < STEPS / WINDOWS; step++) {
      adversary.play();
      await sleep(STEP_MS / 2);
      visits.push(site.visit('POST'));
    }
    await Promise.all(visits);
    await endAttack(site);

    const moves = JSON.stringify(adversary.moves.slice(firstMove));
    // The last charges may still be on their way to Redis.
    earlierExcess = await eventually('the budget has lost at most two quotas', async () => {
      const excess = await readExcess();
      const lost = excess - earlierExcess;
      assert.ok(lost <= 2 * QUOTA_TOKENS, `lost ${lost} tokens to the moves ${moves}`);
      return Math.max(excess, earlierExcess);
    });
    await admin(gateway, 'DELETE', `/v1/limits/${ownLimit}/keys/${HOSTILE_KEY}`);
  }
  assertLightClientsServed(site);
}

describe(`one hostile client, with seed ${chosenSeed}`, { concurrency: true }, () => {
  it('does not take the application from other tenants', async () => {
    const recipe = recipeForTenants();
    // Without verified keys, a client can have any number of identities.
    recipe.customers = 'header:x-api-key';
    requireCustomers(recipe);

    await using site = await startSite(recipe, 'x-api-key');
    await attackCapacity(site);
  });

  it('does not take the application from other visitors', async () => {
    const recipe: Recipe = parse(readFinalFile(GUIDES.website));
    // The guide asks for this setting if no nginx buffers the uploads.
    recipe.server = { maxBodyBytes: '1MiB' };
    // `fair` alone must hold, without the rate and the ban of each IP address.
    recipe.limits['pages'] = { key: 'ip', rate: '6000/1m' };

    await using site = await startSite(recipe, 'x-api-key');
    await attackCapacity(site);
  });

  it('does not block the queue of a short budget with calls that it only announces', async () => {
    const recipe = recipeForTenants();
    recipe.customers = 'header:authorization';
    requireCustomers(recipe);
    recipe.limits['capacity'] = {
      key: 'global',
      rate: '20000/10s',
      cost: 'llm-tokens',
      reserve: 'max',
      wait: '5s',
      fair: 'header:authorization',
    };

    // Tenants have no quota here, so long answers would use up the budget rightfully.
    await using site = await startSite(recipe, 'authorization', { isTerse: true });
    // Random moves rarely keep a huge call at the head of the queue all the time.
    site.adversary.repeat(hugeCall({ header: 'authorization', key: HOSTILE_KEY }), 1000);
    await attackCapacity(site);
  });

  it('does not use up the tokens that all customers share', async () => {
    const recipe = recipeOf('5. Sell LLM tokens', SELLING);
    addLimit(recipe, 'shared', {
      key: 'global',
      rate: '1000000000/1mo',
      calendar: MID_MONTH,
      cost: 'llm-tokens',
    });

    await using site = await startSite(recipe, 'x-api-key');
    await attackBudget(site, 'tokens', 1);
  });

  it('does not use up the money that a team shares', async () => {
    // At this price, the budget of $50 buys as many tokens as a trial has.
    const cost = { 'llm-price': { prices: [{ model: MODEL, input: '$1000', output: '$1000' }] } };
    const microdollarsPerToken = 1000;
    const recipe = recipeOf('1. Give each person a budget', GUIDES.budgets);
    recipe.limits['budget'] = { ...recipe.limits['budget'], cost };
    addLimit(recipe, 'shared', { key: 'global', rate: '$1000000/1mo', calendar: MID_MONTH, cost });

    await using site = await startSite(recipe, 'authorization');
    await attackBudget(site, 'budget', microdollarsPerToken);
  });
});
