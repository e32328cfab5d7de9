/** The number of client addresses, the busiest networks and user agents, and their messages. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { crowdReport } from '../../../src/admin/routes/crowd-routes.ts';
import { seededRandom } from '../../../src/core/random.ts';
import { VirtualClock } from '../../../src/core/virtual-clock.ts';
import { CrowdCounter } from '../../../src/diagnosis/crowds/crowd-counter.ts';
import { readCrowd, writeCrowd } from '../../../src/diagnosis/crowds/crowd-messages.ts';
import { mergeCrowds } from '../../../src/diagnosis/crowds/crowd-summary.ts';

function startCounter() {
  const clock = new VirtualClock();
  const counter = new CrowdCounter(clock, seededRandom(1), 64);
  return { clock, counter, report: () => crowdReport(counter.ofInstance(), 20) };
}

/** Returns another address for each number, with 256 in each network. */
function addressOf(i: number): string {
  return `10.${i >> 16}.${(i >> 8) & 255}.${i & 255}`;
}

function assertNear(actual: number | undefined, expected: number): void {
  const isNear = actual !== undefined && Math.abs(actual - expected) <= 0.1 * expected;
  assert.ok(isNear, `${actual} is not within 10% of ${expected}`);
}

describe('CrowdCounter', () => {
  for (const addresses of [0, 1, 20, 500, 5_000, 200_000]) {
    it(`estimates ${addresses} addresses, however often each one returns`, () => {
      const { counter, report } = startCounter();
      for (let i = 0; i < 2 * addresses; i++) counter.observe(addressOf(i % addresses), []);
      assertNear(report().addresses, addresses);
    });
  }

  it('forgets requests after a minute', () => {
    const { clock, counter, report } = startCounter();
    counter.observe('192.0.2.1', []);
    clock.advance(59_000);
    assert.deepEqual(report(), {
      addresses: 1,
      requests: 1,
      networks: [{ name: '192.0.2.0/24', requests: 1 }],
      userAgents: [{ name: '(none)', requests: 1 }],
    });

    clock.advance(1_000);
    assert.deepEqual(report(), { addresses: 0, requests: 0, networks: [], userAgents: [] });
  });

  it('counts an IPv6 client once, although it changes its address', () => {
    const { counter, report } = startCounter();
    for (let i = 1; i <= 50; i++) counter.observe(`2001:db8:7:1::${i}`, []);
    counter.observe('2001:db8:7:2::1', []);
    assert.equal(report().addresses, 2);
    assert.deepEqual(report().networks, [{ name: '2001:db8:7::/48', requests: 51 }]);
  });

  it('finds a user agent among random ones, and lists no network if none stands out', () => {
    const { clock, counter, report } = startCounter();
    for (let i = 0; i < 50_000; i++) {
      if (i % 1_000 === 0) clock.advance(1_000);
      const agent = i % 2 === 0 ? 'scraper/1.0' : `random/${i}`;
      counter.observe(addressOf(i << 8), ['User-Agent', agent]);
    }

    const { requests, networks, userAgents } = report();
    assertNear(requests, 50_000);
    assertNear(userAgents[0]?.requests, 25_000);
    assert.deepEqual([userAgents.map(({ name }) => name), networks], [['scraper/1.0'], []]);
  });

  it('cuts user agents, and replaces characters that could control a terminal', () => {
    const { counter, report } = startCounter();
    counter.observe('192.0.2.1', ['user-agent', `a b\x9b\t${'x'.repeat(8_000)}`]);
    assert.equal(report().userAgents[0]?.name, `a b??${'x'.repeat(195)}`);
  });

  it('sends a valid summary although a request has no address', () => {
    const { counter } = startCounter();
    counter.observe('', []);
    assert.equal(readCrowd(writeCrowd(counter.ofProcess()))?.networks.keys[0]?.key, '(unknown)');
  });

  it('counts an address once that several workers have seen', () => {
    const workers = [startCounter().counter, startCounter().counter];
    for (const worker of workers) for (let i = 0; i < 100; i++) worker.observe(addressOf(i), []);

    const { counter, report } = startCounter();
    const sent = workers.map((worker) => JSON.stringify(writeCrowd(worker.ofProcess())));
    counter.watchWorkers(() => sent.flatMap((text) => readCrowd(JSON.parse(text)) ?? []));
    assertNear(report().addresses, 100);
    assert.equal(counter.addressCount(), report().addresses);
    assert.equal(report().requests, 200);
    assert.equal(counter.ofProcess().requests, 0);
  });
});

it('rejects an invalid summary of another process', () => {
  const valid = writeCrowd(mergeCrowds([]));
  assert.notEqual(readCrowd(valid), undefined);
  for (const change of [
    { addresses: 'AAAA' },
    { addresses: Buffer.alloc(1_024, 255).toString('base64') },
    { requests: -1 },
    { networks: null },
    { userAgents: { floor: 0, keys: [{ key: '\x1b[2J', count: 1, error: 0 }] } },
  ]) {
    assert.equal(readCrowd({ ...valid, ...change }), undefined);
  }
});
