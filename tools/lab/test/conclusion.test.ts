/** The conclusion of the lab follows from the results. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { SharingName } from '../../../src/base/vocabulary/sharings.ts';
import { formatConclusion } from '../conclusion.ts';
import type { Measures } from '../simulate.ts';
import { meanOf } from '../table.ts';
import type { Result } from '../threads.ts';

const FLAWLESS: Measures = {
  allowedPerSecond: 1_000,
  excess: 0,
  falseDenials: 0,
  fallbacks: 0,
  messagesPerSecond: 2_000,
  bytesPerSecond: 100_000,
  busiestMessagesPerSecond: 0,
  p50Ms: 0,
  p99Ms: 0,
  agreementMs: null,
};

function row(sharing: SharingName, measures: Partial<Measures>, instances = 8): Result {
  const run = { scenario: 'double', sharing, instances, interval: '100ms', seed: 1 };
  return { run, measures: { ...FLAWLESS, ...measures } };
}

describe('the conclusion of the lab', () => {
  it('names the best strategy, the alternatives, and the reasons against the others', () => {
    const conclusion = formatConclusion([
      row('local', { messagesPerSecond: 0 }),
      row('redis', { p99Ms: 1 }),
      row('mesh', { excess: 0.01 }),
      row('leader', { p99Ms: 1, messagesPerSecond: 1_000 }),
      row('random-leaders', { p99Ms: 1, messagesPerSecond: 3_000 }),
    ]);

    assert.deepEqual(conclusion.trim().split('\n'), [
      'With 8 instances:',
      'For exact limits, choose redis: exact in this run, decides in 1 ms (p99), 2k msg/s.',
      '  You must run Redis in the same region. Its counts outlive the fleet.',
      '  Rejected: leader and random-leaders (counts in memory).',
      'Without Redis or etcd, choose random-leaders: exact in this run, ' +
        'decides in 1 ms (p99), 3k msg/s.',
      '  If the network splits, each side allows the whole limit.',
      '  Rejected: mesh (less accurate).',
      'If no request may wait, choose mesh: 1 % excess, 0 % false denials, no wait, 2k msg/s.',
      '  A flood exceeds small limits by far.',
    ]);
  });

  it('keeps an exact strategy that is slow and busy, even if a mesh makes no error', () => {
    const rows = [row('random-leaders', { p99Ms: 22, messagesPerSecond: 40_000 }), row('mesh', {})];
    assert.match(formatConclusion(rows), /Without Redis or etcd, choose random-leaders: .* 22 ms/);
  });

  it('offers no mesh for exact limits if the exact strategies time out', () => {
    const rows = [row('redis', { fallbacks: 1 }), row('mesh', {})];
    assert.match(formatConclusion(rows), /For exact limits, shorten the round trip/);
  });

  it('does not take the fallbacks of an outage for timeouts', () => {
    const { run, measures } = row('redis', { fallbacks: 0.4 });
    const rows = [{ run: { ...run, scenario: 'redis' }, measures }, row('mesh', {})];
    assert.match(formatConclusion(rows), /choose redis: .*40 % fallbacks/);
  });

  it('prefers a more accurate strategy to Redis', () => {
    const rows = [row('redis', { p99Ms: 22, excess: 0.2 }), row('leader', { p99Ms: 30 })];
    assert.match(
      formatConclusion(rows),
      /choose leader: .*\n.*\n {2}Rejected: redis \(less accurate\)/,
    );
  });

  it('depends on the number of instances', () => {
    const conclusion = formatConclusion([
      row('mesh', { excess: 0.01 }),
      row('gossip', { falseDenials: 0.03 }),
      row('mesh', { excess: 0.01, messagesPerSecond: 40_000 }, 64),
      row('gossip', { falseDenials: 0.03 }, 64),
    ]);

    assert.match(conclusion, /With 8 instances:\n.*choose mesh/);
    assert.match(conclusion, /With 64 instances:\n.*choose gossip/);
  });

  it('recommends no strategy above its size', () => {
    const rows = [row('random-leaders', {}, 130), row('gossip', { excess: 0.5 }, 130)];
    const conclusion = formatConclusion(rows);

    assert.doesNotMatch(conclusion, /choose random-leaders/);
    assert.match(conclusion, /exact limits, the fleet is too large for random-leaders .*128/);
    assert.match(conclusion, /Without Redis or etcd, choose gossip/);
  });

  it('weighs bytes as well as messages', () => {
    const mesh = row('mesh', { messagesPerSecond: 2_000, bytesPerSecond: 500_000 });
    const gossip = (bytesPerSecond: number) =>
      row('gossip', { messagesPerSecond: 1_000, bytesPerSecond });

    assert.match(formatConclusion([mesh, gossip(600_000)]), /Rejected: mesh \(more messages\)/);
    assert.match(formatConclusion([mesh, gossip(2_000_000)]), /Rejected: gossip \(more bytes\)/);
    assert.match(formatConclusion([mesh, gossip(8_000_000)]), /Rejected: gossip \(sends 8 MB\/s\)/);
  });

  it('calls close results a tie', () => {
    const rows = [row('mesh', {}), row('gossip', { messagesPerSecond: 2_050 })];
    assert.match(formatConclusion(rows), /choose mesh: .*\n.*\n {2}A tie with gossip\./);
  });

  it('does not rank errors that differ by less than the noise of the seeds', () => {
    const samples = [0.01, 0.03].map((excess) => ({ ...FLAWLESS, excess }));
    const mesh = { ...row('mesh', { excess: 0.02 }), samples };
    const gossip = row('gossip', { excess: 0.025, messagesPerSecond: 500 });
    assert.match(
      formatConclusion([mesh, gossip]),
      /choose gossip: .*\n.*\n {2}Rejected: mesh \(more mess/,
    );
  });

  it('ranks errors whose means differ over many runs, even if their extremes overlap', () => {
    const withExcess = (sharing: SharingName, excesses: number[], messagesPerSecond: number) => {
      const runs = excesses.map((excess) => row(sharing, { excess, messagesPerSecond }));
      return meanOf(runs);
    };
    const mesh = withExcess('mesh', [0.6, ...Array(19).fill(0.17)], 2_000);
    const gossip = withExcess('gossip', [0.5, ...Array(19).fill(0.7)], 500);

    assert.match(
      formatConclusion([mesh, gossip]),
      /choose mesh: .*\n.*\n {2}Rejected: gossip \(less accurate\)/,
    );
  });

  it('is empty without a choice', () => {
    assert.equal(formatConclusion([row('local', {}), row('redis', {})]), '');
  });
});
