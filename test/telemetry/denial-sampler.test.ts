/** Which denials the access log contains during a flood, in virtual time. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { seededRandom } from '../../src/base/random.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import type { RequestEvent } from '../../src/base/vocabulary/telemetry.ts';
import { createAccessLog } from '../../src/telemetry/access-log.ts';
import { requestEvent } from '../support/inputs/request-events.ts';

interface Line {
  readonly time: string;
  readonly msg: string;
  readonly status?: number;
  readonly keys?: Readonly<Record<string, string>>;
  readonly leftOut?: number;
  readonly leftOutByLimit?: Readonly<Record<string, number>>;
}

function startLog(denials: number | 'all' = 100) {
  const clock = new VirtualClock();
  const lines: Line[] = [];
  const write = (line: string): void => void lines.push(JSON.parse(line));
  const random = seededRandom(1);
  const log = createAccessLog({ access: 1, denials, keys: 'hashed', write, clock, random });
  assert(log !== undefined);
  return {
    clock,
    flush: () => log.flush(),
    deny(key: string, times = 1, changes: Partial<RequestEvent> = {}): void {
      const keys = [{ limit: 'api', plain: key, hashed: key }];
      const denial = requestEvent({ outcome: 'denied', status: 429, violated: ['api'], keys });
      for (let i = 0; i < times; i++) log.record({ ...denial, ...changes });
    },
    fail(status: number, error: string, times = 1, changes: Partial<RequestEvent> = {}): void {
      const failure = requestEvent({
        outcome: 'error',
        route: '',
        upstream: undefined,
        ...changes,
      });
      for (let i = 0; i < times; i++) log.record({ ...failure, status, error });
    },
    errorSummaries: () => lines.filter(({ msg }) => msg === 'errors left out'),
    requests: () => lines.filter(({ msg }) => msg === 'request'),
    linesOf: (key: string) => lines.filter(({ keys }) => keys?.['api'] === key).length,
    summaries: () => lines.filter(({ msg }) => msg === 'denials left out'),
  };
}

it('logs 100 denials of a second, and counts the rest for each limit', () => {
  const log = startLog();
  log.deny('a', 300);
  log.deny('a', 20, { violated: ['api', 'total'] });
  log.deny('a', 3, { violated: [] });
  log.clock.advance(5_000);

  assert.equal(log.requests().length, 100);
  assert.deepEqual(
    log.summaries().map(({ leftOut, leftOutByLimit }) => [leftOut, leftOutByLimit]),
    [[223, { api: 220, total: 20 }]],
  );
});

for (const [status, error] of [
  [400, 'bad_request'],
  [404, 'no_route'],
  [501, 'method_not_supported'],
  [503, 'too_many_connections'],
] as const) {
  it(`logs 100 requests with ${error} of a second, and counts the rest apart from denials`, () => {
    const log = startLog();
    log.fail(status, error, 1_000);
    log.deny('a', 100);
    log.clock.advance(1_000);

    assert.deepEqual([log.requests().length, log.linesOf('a')], [200, 100]);
    assert.equal(log.errorSummaries()[0]?.leftOut, 900);
    assert.deepEqual(log.summaries(), []);
  });
}

it('logs another error of the same address immediately during a flood of errors', () => {
  const log = startLog();
  log.fail(400, 'bad_request', 1_000);
  const before = log.requests().length;
  log.fail(400, 'bad_host');
  assert.equal(log.requests().length, before + 1);
});

it('leaves out no bug, no failure of an upstream, and no error with usage', () => {
  const log = startLog();
  const usage = [
    { limit: 'api', keyId: 'a', units: 1, estimatedUnits: 0, isMoney: false, model: '' },
  ];
  log.fail(500, 'internal_error', 200);
  log.fail(502, 'upstream_lost', 200, { route: 'orders', upstream: 'shop' });
  log.fail(200, 'evicted', 200, { route: 'orders', upstream: 'shop', usage });
  assert.equal(log.requests().length, 600);
});

it('loses nothing up to the maximum, or with all', () => {
  for (const [denials, times] of [[100, 100] as const, ['all', 5_000] as const]) {
    const log = startLog(denials);
    log.deny('a', times);
    log.clock.advance(1_000);
    assert.deepEqual([log.requests().length, log.summaries()], [times, []]);
  }
});

it('prefers the first denials of other keys, and the first 503, to a flooding key', () => {
  const log = startLog();
  log.deny('flood', 1_000);
  log.deny('early', 10);
  log.deny('flood', 1, { status: 503 });
  log.clock.advance(1_000);
  assert.equal(log.linesOf('early'), 10);
  assert.ok(log.requests().some(({ status }) => status === 503));

  const others = Array.from({ length: 100 }, (_, i) => `other-${i}`);
  log.deny('flood', 1_000);
  log.deny('early', 100);
  for (const key of others) log.deny(key);
  log.clock.advance(1_000);
  assert.ok(others.every((key) => log.linesOf(key) === 1));
});

it('treats a key as new after a minute without a denial', () => {
  const log = startLog();
  log.deny('former', 5_000);
  log.clock.advance(61_000);
  log.deny('flood', 1_000);
  log.deny('former', 3);
  log.flush();
  assert.equal(log.linesOf('former'), 103);
});

it('does not leave out requests that are allowed, billed or failed', () => {
  const log = startLog(1);
  const billed = { limit: 'api', keyId: 'a', units: 1, estimatedUnits: 0 };
  log.deny('a', 10);
  log.deny('a', 10, { outcome: 'allowed' });
  log.deny('a', 10, { outcome: 'shadow_denied' });
  log.deny('a', 10, { outcome: 'error' });
  log.deny('a', 10, { usage: [{ ...billed, isMoney: false, model: '' }] });
  assert.equal(log.requests().length, 41);
});

it('logs or counts each denial once, and fills but never exceeds a second', () => {
  const maxPerSecond = 10;
  const burst = fc.record({ key: fc.nat(30), times: fc.nat(12), pauseMs: fc.nat(400) });
  const property = fc.property(fc.array(burst, { size: 'medium' }), (bursts) => {
    const log = startLog(maxPerSecond);
    const sentAt: number[] = [];
    for (const { key, times, pauseMs } of bursts) {
      log.deny(String(key), times);
      sentAt.push(...Array.from({ length: times }, () => log.clock.now()));
      log.clock.advance(pauseMs);
    }
    log.flush();

    const secondOf = (ms: number): number => Math.floor(ms / 1_000);
    const logged = log.requests().map(({ time }) => secondOf(Date.parse(time)));
    const sent = sentAt.map(secondOf);
    for (const second of new Set(sent)) {
      const count = (seconds: number[]) => seconds.filter((each) => each === second).length;
      assert.equal(count(logged), Math.min(maxPerSecond, count(sent)));
    }
    const leftOut = log.summaries().reduce((sum, line) => sum + Number(line.leftOut), 0);
    assert.equal(logged.length + leftOut, sent.length);
  });
  fc.assert(property);
});

it('samples the refusals of a route like denials, but not the errors of an upstream', () => {
  const log = startLog(1);
  const refusal = { outcome: 'error', violated: [], keys: [], upstream: undefined } as const;
  for (const status of [400, 413, 415]) log.deny('a', 10, { ...refusal, status });
  log.deny('a', 3, { ...refusal, status: 502, upstream: 'shop' });
  log.clock.advance(5_000);

  assert.deepEqual(
    log.requests().map(({ status }) => status),
    [400, 502, 502, 502],
  );
  assert.equal(log.summaries()[0]?.leftOut, 29);
});

it('formats no line for the denials of a flood that it leaves out', () => {
  const log = startLog();
  let explanations = 0;
  const explain = () => {
    explanations++;
    return { plan: undefined, rate: '1/1m', isFallback: false };
  };
  log.deny('a', 1_000, { keys: [{ limit: 'api', plain: 'a', hashed: 'a', explain }] });
  log.flush();

  assert.equal(explanations, 100);
});
