/** The commands that read access logs. Each sample is a whole run, with the start of Node.js. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import type { LogShape } from '../access-logs.ts';
import { accessLog } from '../access-logs.ts';
import { runCommand } from '../cpu-time.ts';
import type { Context, Row, Sampler } from '../row.ts';

/** The smallest log that covers the minute that `sluice suggest` needs. */
const QUICK_LINES = 3_500;
const COLD = { unit: 'lines', quickSize: QUICK_LINES, isCold: true, maxRounds: 1 } as const;

/** Writes a log of the row's size, and returns its path. */
function writeLog({ size, random, dir }: Context, shape: Omit<LogShape, 'lines'>): string {
  const file = join(dir, `${shape.format}-${shape.padding ?? 0}.log`);
  writeFileSync(file, accessLog({ ...shape, lines: size }, random));
  return file;
}

function replay({ main, size }: Context, log: string): Sampler {
  return async () => {
    const run = await runCommand([
      process.execPath,
      main,
      'replay',
      '--limit',
      '100/1m',
      '--json',
      log,
    ]);
    const [limit] = JSON.parse(run.stdout).result.limits;
    assert.equal(limit.requests, size);
    assert.ok(limit.denied > 0, 'the limit throttles no request');
    return run.microseconds;
  };
}

function suggest({ main, size }: Context, log: string): Sampler {
  return async () => {
    const { stdout, microseconds } = await runCommand([process.execPath, main, 'suggest', log]);
    assert.ok(stdout.includes(`: ${size.toLocaleString('en')} requests `), stdout);
    assert.match(stdout, /^Proposal: /m);
    return microseconds;
  };
}

function goAccess({ dir, size }: Context, log: string): Sampler {
  const report = join(dir, 'goaccess.json');
  const flags = ['--no-global-config', '--no-progress', '--log-format=COMBINED', '-o', report];
  return async () => {
    const { microseconds } = await runCommand(['goaccess', log, ...flags]);
    assert.equal(JSON.parse(readFileSync(report, 'utf8')).general.valid_requests, size);
    return microseconds;
  };
}

/** Compares the replay of another kind of log with the replay of a combined log. */
function rowOfLog(name: string, size: number, write: (context: Context) => string): Row {
  return {
    ...COLD,
    name: `replay/${name}`,
    baseline: 'replay of a combined log',
    size,
    prepare: (context) => ({
      feature: replay(context, write(context)),
      baseline: replay(context, writeLog(context, { format: 'combined' })),
    }),
  };
}

function writeGzip(context: Context): string {
  const file = join(context.dir, 'access.log.gz');
  writeFileSync(file, gzipSync(readFileSync(writeLog(context, { format: 'combined' }))));
  return file;
}

export const REPLAY_ROWS: readonly Row[] = [
  {
    ...COLD,
    name: 'replay/combined',
    baseline: 'GoAccess',
    size: 100_000,
    target: { large: 0.5 },
    maxRounds: 3,
    prepare(context) {
      const log = writeLog(context, { format: 'combined' });
      return { feature: replay(context, log), baseline: goAccess(context, log) };
    },
  },
  ...(['nginx-json', 'caddy', 'haproxy', 'envoy', 'aws'] as const).map((format) =>
    rowOfLog(format, 10_000, (context) => writeLog(context, { format })),
  ),
  rowOfLog('gzip', 10_000, writeGzip),
  {
    ...COLD,
    name: 'suggest/combined',
    baseline: 'replay',
    size: 100_000,
    target: { usual: 1.5, large: 1.5 },
    maxRounds: 3,
    prepare(context) {
      const log = writeLog(context, { format: 'combined' });
      return { feature: suggest(context, log), baseline: replay(context, log) };
    },
  },
  {
    ...COLD,
    name: 'suggest/urls-of-8-kb',
    baseline: 'replay',
    size: QUICK_LINES,
    prepare(context) {
      const log = writeLog(context, { format: 'combined', padding: 8_000 });
      return { feature: suggest(context, log), baseline: replay(context, log) };
    },
  },
];
