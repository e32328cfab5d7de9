/** The cases that send requests through a real Gateway, to the release that the guides build. */
import assert from 'node:assert/strict';
import { mergeValues, VALUES } from '../../test/support/docs/main-path.ts';
import type { Case } from './case.ts';
import type { Gateway } from './gateway.ts';
import { PARENT_REF } from './gateway.ts';
import { DEPLOY, ROLL_OUT } from './guide.ts';
import { API_KEY, upgrade } from './main-path.ts';
import type { Release } from './release.ts';
import { Terminal } from './terminal.ts';
import { waitUntil } from './wait.ts';

const FORGED_ADDRESS = '203.0.113.9';

const ROUTE_CHECK = DEPLOY.block('via: ');
const ADDRESS_CHECK = DEPLOY.block(`X-Forwarded-For: ${FORGED_ADDRESS}`);
const GO_LIVE_CHECK = ROLL_OUT.block('via: ');

const show = JSON.stringify;

function gatewayOf(release: Release): Gateway {
  return release.gateway ?? assert.fail('the case needs a Gateway');
}

/** Points the curl command in a block at the test's host, which has no DNS record or certificate. */
function throughGateway(release: Release, block: string): string {
  const { address, host } = gatewayOf(release);
  const target = `--insecure --noproxy '*' --connect-to ::${address} https://${host}`;
  return block.replace(/https:\/\/\w+\.example\.com/, target);
}

/** Returns a console block with the same command, and another expected output. */
function withOutput(block: string, output: string): string {
  const [command] = block.split('\n');
  return `${command}\n${output}`;
}

/** Sends a request through the Gateway, and returns the IP address that it was sent from. */
function sendFromOwnAddress(release: Release): Promise<string> {
  const command = `curl -fsS -o /dev/null -w '%{local_ip}' https://shop.example.com/`;
  return release.sandbox.run(throughGateway(release, command));
}

/** Returns whether the output of `sluice top` lists an IP address. */
function listsAddress(output: string, address: string): boolean {
  return output.split(/\s+/).includes(address);
}

/** Creates the HTTPRoute `old`, which sends `/orders` directly to the application. */
async function createOldRoute(release: Release): Promise<void> {
  const rule = {
    matches: [{ path: { value: '/orders' } }],
    backendRefs: [{ name: 'shop', port: 3000 }],
  };
  release.sandbox.write('old-route.yaml', {
    apiVersion: 'gateway.networking.k8s.io/v1',
    kind: 'HTTPRoute',
    metadata: { name: 'old' },
    spec: { parentRefs: [PARENT_REF], hostnames: [gatewayOf(release).host], rules: [rule] },
  });
  await release.sandbox.run('kubectl apply -f old-route.yaml');
}

export const GATEWAY_CASES: readonly Case[] = [
  {
    name: "the client's IP address behind the Gateway",
    expected: "the response has sluice in Via, and Sluice counts this machine's address",
    needsGateway: true,
    async run(release) {
      const terminal = new Terminal(release.sandbox);
      await terminal.waitFor(throughGateway(release, ROUTE_CHECK));
      const ownAddress = await sendFromOwnAddress(release);

      const [, topCommand] = ADDRESS_CHECK.split('\n');
      const output = await terminal.run(topCommand);
      assert.ok(listsAddress(output, ownAddress), output);
      return ownAddress;
    },
  },
  {
    name: 'a forged IP address through the Gateway',
    expected: "Sluice counts this machine's address, and not the forged address",
    needsGateway: true,
    async run(release) {
      const ownAddress = await sendFromOwnAddress(release);

      const output = await release.sandbox.run(throughGateway(release, ADDRESS_CHECK));
      assert.ok(!listsAddress(output, FORGED_ADDRESS), output);
      assert.ok(listsAddress(output, ownAddress), output);
      return ownAddress;
    },
  },
  {
    name: 'a limit through the Gateway',
    expected: 'exactly 600 of 700 requests with one key pass, and all 3 pods have traffic',
    needsGateway: true,
    async run(release) {
      const { address, host } = gatewayOf(release);
      const traffic = { url: `https://${address}/`, host, keys: ['exact'], finalRequests: 700 };

      // Parallel requests make the pods compete, and end well within the window of one minute.
      const counts = await release.send('/', { ...traffic, concurrency: 10 });
      assert.deepEqual(counts, { 200: 600, 429: 100 });
      assert.equal(await release.countPodsWithTraffic(), 3);
      return show(counts);
    },
  },
  {
    name: 'a rollout under load through the Gateway',
    expected: 'all pods are replaced, and at least 200 requests all get 200',
    needsGateway: true,
    async run(release) {
      const { address, host } = gatewayOf(release);
      const oldPods = await release.pods();
      const rollOut = async (): Promise<void> => {
        await release.sandbox.run('kubectl rollout restart deployment/sluice');
        await waitUntil('the old pods are gone', async () => {
          return (await release.pods()).every((pod) => !oldPods.includes(pod));
        });
      };

      // This traffic stays below both limits, even with the requests of the previous case.
      const keys = Array.from({ length: 10 }, (_, i) => `gateway${i}`);
      const traffic = { url: `https://${address}/`, host, keys, perSecond: 30 };
      const counts = await release.send('/', traffic, rollOut());
      assert.deepEqual(Object.keys(counts), ['200'], show(counts));
      assert.ok((counts[200] ?? 0) >= 200, show(counts));
      return show(counts);
    },
  },
  {
    name: 'a misspelled Gateway',
    expected: "the guide's check fails until the name is corrected",
    needsGateway: true,
    async run(release) {
      const terminal = new Terminal(release.sandbox);
      const check = throughGateway(release, ROUTE_CHECK);
      const httpRoute = { parentRefs: [{ ...PARENT_REF, name: 'pubilc' }] };

      await upgrade(release, DEPLOY, mergeValues(VALUES.finished, { httpRoute }));
      await terminal.waitFor(withOutput(check, 'HTTP/2 404'));

      await upgrade(release, DEPLOY, VALUES.finished);
      await terminal.waitFor(check);
      return '404 without Via, then 200 with Via';
    },
  },
  {
    name: 'an old route with the same host name and a longer path',
    expected: "the guide's check fails until that route is deleted",
    needsGateway: true,
    async run(release) {
      const terminal = new Terminal(release.sandbox);
      terminal.setVariables(ROLL_OUT.block('read -rs'), API_KEY);
      const check = throughGateway(release, GO_LIVE_CHECK);

      await createOldRoute(release);
      await terminal.waitFor(withOutput(check, 'HTTP/2 200'));

      await terminal.run('kubectl delete httproute old');
      await terminal.waitFor(check);
      return '200 without Via, then 200 with Via';
    },
  },
];
