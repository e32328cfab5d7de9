/**
 * `npm run demo`, as a user runs it. `demo.long-test.ts` plays the whole story. The tests need an
 * idle machine, because the demo prints no counts if its responses are late.
 */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { describe, it } from 'node:test';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import { loadConfig } from '../../../src/config/load-config.ts';
import { hashSlot, SLOTS } from '../../../src/redis/connections/hash-slot.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { startUpstream } from '../../../test/support/stand-ins/upstream.ts';
import { PATIENCE_MS } from '../../../test/support/time/patience.ts';
import { GREEDY_CLIENT, SECOND_CLIENT } from '../clients.ts';
import { messageOf, startFailure } from '../failures.ts';
import { readOptions } from '../options.ts';
import type { Pace } from '../pace.ts';
import { fullPace, slowerPace, steadyPace } from '../pace.ts';
import { usualOrFreePort } from '../ports.ts';
import { instanceConfig } from '../shop.ts';
import { labelClients } from '../stack.ts';
import {
  freePortFlags,
  NO_SERVERS,
  startDemo,
  untilAllStopped,
  untilPrinted,
} from './demo-process.ts';

describe('npm run demo', () => {
  it('--check: all dashboard queries return data; exits with 0 and leaves nothing', async () => {
    const demo = startDemo(['--check', ...(await freePortFlags())]);
    assert.equal(await demo.ended, 0, `${demo.output()}${demo.errors()}`);
    assert.equal(demo.errors(), '');
    assert.match(demo.output(), /^Grafana +left out: import helm\/sluice\/dashboards/m);
    assert.equal(
      demo.output().match(/^ok {5}dashboard .*, 0 without data$/gm)?.length,
      4,
      demo.output(),
    );
    assert.match(demo.output(), /^ok {5}recording rules and alerts: \d+ loaded, 0 with errors/m);
    assert.deepEqual(readdirSync(demo.folder), []);
  });

  it('uses random-leaders without Redis, says what is missing, and ends on SIGTERM', async () => {
    const demo = startDemo(await freePortFlags(), NO_SERVERS);
    await untilPrinted(demo, /^price-bot attacks$/m);

    assert.match(demo.output(), /^Redis +not installed .*random-leaders$/m);
    assert.match(demo.output(), /\binstall .*redis/);
    assert.match(demo.output(), /^etcd +not installed .*random-leaders$/m);
    assert.match(demo.output(), /^Prometheus +not installed /m);
    assert.match(demo.output(), /^A normal day$.*Shoppers: ([1-9]\d*) of \1 /ms);

    demo.child.kill('SIGTERM');
    assert.equal(await demo.ended, 0, demo.errors());
    assert.deepEqual(readdirSync(demo.folder), []);
    await untilAllStopped(demo);
  });

  it('counts its two greedy clients in different shards', () => {
    const shardOf = (apiKey: string) => Math.floor((3 * hashSlot(hashText(apiKey))) / SLOTS);
    assert.notEqual(shardOf(GREEDY_CLIENT), shardOf(SECOND_CLIENT));
  });

  it('has a configuration without warnings, with and without stores', () => {
    const addresses = {
      listen: '127.0.0.1:8080',
      admin: '127.0.0.1:9088',
      peer: '127.0.0.1:7000',
      allPeers: ['127.0.0.1:7000', '127.0.0.1:7001', '127.0.0.1:7002'],
      application: 'http://127.0.0.1:3000',
    };
    for (const redisUrls of [['redis://127.0.0.1:6380'], undefined]) {
      for (const etcdUrl of ['http://127.0.0.1:2379', undefined]) {
        const file = JSON.stringify(instanceConfig(addresses, { redisUrls, etcdUrl }));
        const result = loadConfig(file, 'sluice.yaml', {});
        const findings = 'errors' in result ? result.errors : result.warnings;
        assert.deepEqual(findings.map(formatConfigError), []);
      }
    }
  });

  it('waits for a slow Redis at its start, but reports other errors of the API', async () => {
    const statuses = [503, 503, 200, 400];
    await using admin = await startUpstream((_request, response) => {
      response.writeHead(statuses.shift() ?? 500).end('{"detail":"the label is too long"}');
    });

    const message = 'cannot label bob: the label is too long';
    await assert.rejects(labelClients(admin.url), { message });
  });

  it('reports a failed start without JSON, and a timeout as a busy machine', () => {
    const log = [
      'vel":"warn","msg":"slow disk"}',
      '{"level":"fatal","msg":"cannot open \\"data\\"","error":"no space left"}',
    ];
    const error = new Error(`etcd did not become ready; its log ends: ${log.join('\n')}`);

    assert.equal(
      messageOf(startFailure(error, 100)),
      'etcd did not become ready; its log ends: slow disk; cannot open "data", no space left',
    );
    assert.match(messageOf(startFailure(error, PATIENCE_MS)), /^the machine is too busy[^{}]*$/);
  });

  it('slows down in a few steps, with waves that still exceed the quota', () => {
    const steps: [roundMs: number, requestsPerWave: number][] = [];
    for (let pace = slowerPace(fullPace(200, 5)); pace !== undefined; pace = slowerPace(pace)) {
      steps.push([pace.roundMs, pace.requestsPerWave]);
    }

    assert.deepEqual(steps, [
      [6_000, 120],
      [12_000, 120],
      [15_000, 120],
    ]);
  });

  it('keeps a lowered rate in the steady attack, but still exceeds the quota', () => {
    // In a round of five seconds, the quota allows 167 requests.
    const rounds: [greedyRequests: number, shopperRequests: number][] = [];
    for (let pace: Pace | undefined = fullPace(200, 5); pace; pace = slowerPace(pace)) {
      const { requestsPerWave, shopperRequests } = steadyPace(pace, 5);
      rounds.push([requestsPerWave, shopperRequests]);
    }

    assert.deepEqual(rounds, [
      [1_000, 270],
      [500, 113],
      [250, 38],
      [200, 30],
    ]);
  });

  it('uses a usual port only if neither a program nor a flag has taken it', async () => {
    await using taken = await startUpstream();
    const free = await freePort();
    const chosen = await freePort();
    const options = readOptions(['--grafana', `${chosen}`]);
    assert.ok(options !== 'help');

    assert.equal(await usualOrFreePort(free, options.ports), free);
    assert.notEqual(await usualOrFreePort(taken.port, options.ports), taken.port);
    assert.notEqual(await usualOrFreePort(chosen, options.ports), chosen);
  });

  it('reports an invalid flag, a port in use or a missing program in one line', async () => {
    await using taken = await startUpstream();
    const cases: readonly (readonly [args: readonly string[], code: number, line: RegExp])[] = [
      [
        ['--rate', '0'],
        2,
        /^demo: --rate takes a whole number from 1 to 5000, not "0" \(try .*\)\n$/,
      ],
      [
        ['--prometheus', String(taken.port)],
        1,
        new RegExp(`^demo: port ${taken.port} is in use; .*\\n$`),
      ],
    ];
    for (const [args, code, line] of cases) {
      const demo = startDemo(args);
      assert.equal(await demo.ended, code, args.join(' '));
      assert.match(demo.errors(), line);
      assert.deepEqual([demo.output(), readdirSync(demo.folder)], ['', []]);
    }
    for (const [args, message] of [
      [['--gateways', '1,2,3,4'], /^--gateways takes at most 3 ports, not "1,2,3,4"$/],
      [['--grafana', '70000'], /^--grafana takes a whole number from 1 to 65535, not "70000"$/],
      [['--grafana', '8080', '--gateways', '8080,8081'], /^port 8080 is given twice$/],
      [['--chekc'], /^Unknown option '--chekc'/],
    ] as const) {
      assert.throws(() => readOptions(args), { message });
    }
    const bare = startDemo(['--check'], NO_SERVERS);
    assert.equal(await bare.ended, 1);
    assert.match(
      bare.errors(),
      /^demo: missing on this machine: redis-server, prometheus; install /m,
    );
  });
});
