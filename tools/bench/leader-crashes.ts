/**
 * Measures what crashes do to monthly quotas with leaders: three
 * real instances with `data`, and customers who have used half of their quota before the crash.
 *
 * usage: npx node tools/bench/leader-crashes.ts
 *
 * Prints a Markdown table. It counts requests instead of times, so the machine need not be idle.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Agent } from 'undici';
import { ask } from '../../test/integration/fleet.ts';
import type { PeerInstance } from '../../test/integration/peers/peers-fleet.ts';
import { startPeerFleet } from '../../test/integration/peers/peers-fleet.ts';
import { startEtcd } from '../../test/support/etcd.ts';
import { startUpstream } from '../../test/support/http.ts';

const SHARINGS = ['random-leaders', 'leader'] as const;
const INSTANCES = 3;
const CUSTOMERS = 60;
const QUOTA = 12;
/** Instances save their counters every 5 seconds. */
const SAVE_MS = 7_000;
/** Within this time, the instances replace crashed leaders, or move partitions to new leaders. */
const SETTLE_MS = 6_000;

interface Crash {
  readonly name: string;
  /** The number of instances that are killed at the same time. All return with their files. */
  readonly instances: number;
  /** Whether customers also send requests between the crash and the return. */
  readonly hasRequests: boolean;
}

const CRASHES: readonly Crash[] = [
  { name: 'one instance', instances: 1, hasRequests: false },
  { name: 'one instance, with requests meanwhile', instances: 1, hasRequests: true },
  { name: 'two instances', instances: 2, hasRequests: false },
  { name: 'two instances, with requests meanwhile', instances: 2, hasRequests: true },
  { name: 'all three instances', instances: 3, hasRequests: false },
];

interface Customer {
  readonly sharing: (typeof SHARINGS)[number];
  readonly key: string;
  /** The number of requests that were allowed so far. */
  allowed: number;
}

await using stack = new AsyncDisposableStack();
const directory = mkdtempSync(join(tmpdir(), 'sluice-crashes-'));
stack.defer(() => rmSync(directory, { recursive: true }));

await using upstream = await startUpstream();
await using etcd = await startEtcd();
await using fleet = await startPeerFleet({
  sharing: 'leader',
  limit: {},
  upstream: upstream.url,
  instances: INSTANCES,
  // Longer than the default, so that a busy machine does not look like a failure.
  peers: { timeout: '1s' },
  more: {
    etcd: { endpoints: [etcd.endpoint] },
    limits: Object.fromEntries(
      SHARINGS.map((sharing) => [
        sharing,
        { key: 'header:x-api-key', rate: `${QUOTA}/1mo`, sharing },
      ]),
    ),
    routes: SHARINGS.map((sharing) => ({
      match: { path: `/${sharing}` },
      upstream: 'app',
      limits: [sharing],
    })),
  },
  moreOf: (instance) => ({ data: join(directory, String(instance)) }),
});

/** Each customer sends this number of requests to each of the instances, one at a time. */
async function sendRequests(
  customers: readonly Customer[],
  instances: readonly PeerInstance[],
  requestsPerInstance: number,
): Promise<void> {
  const agent = new Agent();
  const send = async (customer: Customer, { gateway }: PeerInstance): Promise<void> => {
    const { status } = await ask(agent, gateway.url, customer.key, `/${customer.sharing}`);
    if (status === 200) customer.allowed++;
    else if (status !== 429) throw new Error(`${customer.sharing}: unexpected status ${status}`);
  };

  for (let round = 0; round < requestsPerInstance; round++) {
    for (const instance of instances) {
      await Promise.all(customers.map((customer) => send(customer, instance)));
    }
  }
  await agent.close();
}

/** Returns the customers after they have tried to use more than their quota. */
async function measure(crash: Crash): Promise<readonly Customer[]> {
  const customers = SHARINGS.flatMap((sharing) =>
    Array.from({ length: CUSTOMERS }, (_, number) => ({
      sharing,
      key: `${CRASHES.indexOf(crash)}-${number}`,
      allowed: 0,
    })),
  );
  await sendRequests(customers, fleet.instances, QUOTA / 2 / INSTANCES);
  await sleep(SAVE_MS);

  const crashed = fleet.instances.slice(0, crash.instances);
  const survivors = fleet.instances.slice(crash.instances);
  await Promise.all(crashed.map(({ gateway }) => gateway.kill9()));
  if (crash.hasRequests) await sendRequests(customers, survivors, QUOTA);
  await sleep(SETTLE_MS);
  if (crash.hasRequests) await sendRequests(customers, survivors, QUOTA);

  await Promise.all(crashed.map((instance) => instance.restart()));
  await fleet.together();
  await sleep(SETTLE_MS);
  await sendRequests(customers, fleet.instances, QUOTA / INSTANCES);
  return customers;
}

function printRow(cells: readonly (string | number)[]): void {
  process.stdout.write(`| ${cells.join(' | ')} |\n`);
}

const COLUMNS = ['crash of', '`sharing`', 'excess', 'customers with excess', 'false denials'];
printRow(COLUMNS);
printRow(COLUMNS.map(() => '---'));

await fleet.together();
await sleep(SETTLE_MS);
for (const crash of CRASHES) {
  const customers = await measure(crash);
  for (const sharing of SHARINGS) {
    const differences = customers
      .filter((customer) => customer.sharing === sharing)
      .map(({ allowed }) => allowed - QUOTA);
    printRow([
      sharing === SHARINGS[0] ? crash.name : '',
      `\`${sharing}\``,
      Math.max(0, ...differences),
      differences.filter((difference) => difference > 0).length,
      Math.max(0, ...differences.map((difference) => -difference)),
    ]);
  }
}
