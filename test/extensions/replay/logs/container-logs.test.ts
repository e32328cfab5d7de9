/** Logs in which Docker or Kubernetes has wrapped each line, and logs that only look that way. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { LogEntry } from '../../../../src/extensions/replay/logs/log-entry.ts';
import { LogReader } from '../../../../src/extensions/replay/logs/log-reader.ts';
import { temporaryFolder } from '../../../support/machine/temporary-folder.ts';

const file = join(temporaryFolder('container-logs'), 'web.log');

async function read(lines: readonly string[], pattern?: string) {
  writeFileSync(file, lines.join('\n'));
  const reader = new LogReader([file], pattern);
  const entries: LogEntry[] = [];
  for await (const batch of reader.read(() => {})) entries.push(...batch.map(({ entry }) => entry));
  const { lines: counts, missingDenials } = reader.report;
  return { entries, bad: counts.bad, missingDenials };
}

const TIME = '2026-07-01T12:00:06.123456789Z';
const docker = (log: string, stream = 'stdout') => JSON.stringify({ log, stream, time: TIME });
const combined = (path: string) =>
  `192.0.2.7 - - [01/Jul/2026:12:00:05 +0000] "GET ${path} HTTP/1.1" 200 1 "-" "curl"`;

const WRAPPERS: Record<string, (line: string) => string> = {
  'docker compose logs': (line) => `web-1  | ${line}`,
  'docker compose logs --timestamps': (line) => `web-1 | ${TIME} ${line}`,
  'docker compose logs in color': (line) => `\x1b[36mweb-1  | \x1b[0m${line}`,
  'docker-compose logs in color': (line) => `\x1b[36;1mweb_1  |\x1b[0m ${line}`,
  'kubectl logs --prefix': (line) => `[pod/web-6d4b-x2x7q/nginx] ${line}`,
  'kubectl logs --timestamps': (line) => `${TIME} ${line}`,
  'kubectl logs with both': (line) => `[pod/web-0/nginx] ${TIME} ${line}`,
  containerd: (line) => `2026-07-01T12:00:06.12Z stdout F ${line}`,
  'CRI-O': (line) => `2026-07-01T14:00:06.123456789+02:00 stdout F ${line}`,
  'the json-file driver of Docker': (line) => docker(`${line}\n`),
};

const LINES = [
  combined('/a'),
  `shop.example:443 ${combined('/a')}`,
  '{"time":"2026-07-01T12:00:05.000Z","client":"192.0.2.7","method":"GET","path":"/"}',
  '{"leftOut":7,"msg":"denials left out"}',
  '',
  '2026-07-01T12:00:05.945958Z lb 192.0.2.7:2817 10.0.0.1:80 0.1 0.1 0.1 200 200 0 29 ' +
    '"GET http://shop.example:80/ HTTP/1.1" "curl" - -',
  '2026-07-01T12:00:05.123456+00:00 lb haproxy[44]: 192.0.2.7:33317 [01/Jul/2026:12:00:05.655] ' +
    'in app/a 10/0/30/69/109 200 2750 - - ---- 1/1/1/1/0 0/0 "GET / HTTP/1.1"',
  '{"log":"x","stream":"stdout","time":1782907205,"ip":"192.0.2.7","method":"GET","path":"/"}',
];

describe('a wrapped log has the same requests as the plain log', () => {
  for (const [name, wrap] of Object.entries(WRAPPERS)) {
    it(`with ${name}`, async () => {
      const plain = await read(LINES);
      assert.deepEqual([plain.entries.length, plain.bad, plain.missingDenials], [6, 0, 7]);
      assert.deepEqual(await read(LINES.map(wrap)), plain);
    });

    it(`with ${name} and --pattern`, async () => {
      const lines = ['2026-07-01T12:00:05.000000001Z 192.0.2.7 /a'];
      const pattern = String.raw`^(?<time>\S+) (?<client>\S+) (?<path>\S+)$`;
      assert.deepEqual(await read(lines.map(wrap), pattern), await read(lines, pattern));
    });
  }
});

it('lets a pattern describe the wrapper, too', async () => {
  const pattern = String.raw`^(?<host>\S+) \| (?<time>\S+) (?<client>\S+) (?<path>\S+)`;
  const { entries } = await read([`shop | ${TIME} 192.0.2.7 /a`], pattern);
  assert.equal(entries[0]?.host, 'shop');
});

it('joins the parts of a long line, even if the other stream interrupts them', async () => {
  const long = combined(`/${'a'.repeat(40_000)}`);
  const [first, second, last] = [
    long.slice(0, 16_384),
    long.slice(16_384, 32_768),
    long.slice(32_768),
  ];
  const plain = await read([long, combined('/b')]);

  const cri = [`stdout P ${first}`, 'stderr F ', `stdout P ${second}`, `stdout F ${last}`];
  const criLines = [...cri, `stdout F ${combined('/b')}`].map((line) => `${TIME} ${line}`);
  assert.deepEqual(await read(criLines), plain);

  const parts = [docker(first), docker('\n', 'stderr'), docker(second), docker(`${last}\n`)];
  assert.deepEqual(await read([...parts, docker(`${combined('/b')}\n`)]), plain);
});

it('skips a line whose parts are too long together', async () => {
  const parts = Array.from({ length: 9 }, () => `${TIME} stdout P ${'a'.repeat(16_384)}`);
  await assert.rejects(read([...parts, `${TIME} stdout F `]), /line 10: longer than 64 KiB/);
});

it('does not take an unknown prefix for a virtual host', async () => {
  await assert.rejects(read([`[web/1] ${combined('/')}`]), /line 1: unknown prefix/);
});
