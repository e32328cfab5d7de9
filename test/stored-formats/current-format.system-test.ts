/**
 * Each format needs a sample. This test lets the current version write a sample, and fails if it
 * stores something whose shape is in none of the samples. A shape leaves out numbers, binary data
 * and random names, so the test cannot see a change that affects only these.
 */
import assert from 'node:assert/strict';
import { globSync, readdirSync, readFileSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { it } from 'node:test';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { BACKUP_FILE } from '../support/stored-samples/backup.ts';
import { parseDump } from '../support/stored-samples/redis-dump.ts';
import { SAMPLES, STEADY_PARTS, writePart } from '../support/stored-samples/samples.ts';
import { REDIS_DUMP } from '../support/stored-samples/stores.ts';

const STEADY_FILES = STEADY_PARTS.map(({ name }) => `${name}/**`);
/** Whether a key with a shorter TTL still exists at the end depends on timing. */
const MIN_TTL_MS = 5 * 60_000;
const DATA_HEADER = '["sluice ';

function shapeOf(text: string): string {
  return text
    .replace(/\p{Cc}.*/su, '<binary>')
    .replace(/"[^"]*\.yaml"/, '<path>')
    .replace(/\b[0-9a-f]{8,}\b|-?\d+/g, '#')
    .replace(/#(,#)+/g, '#');
}

function shapesInRedis(dump: string): string[] {
  const lasting = parseDump(dump).filter(({ ttlMs = MIN_TTL_MS }) => ttlMs >= MIN_TTL_MS);
  return lasting.flatMap(({ key, ttlMs, value }) => {
    const expiry = ttlMs === undefined ? 'without a TTL' : 'with a TTL';
    const texts = typeof value === 'string' ? [value] : value.map(([member]) => member);
    return texts.map((text) => `${shapeOf(key)} ${expiry}: ${shapeOf(text)}`);
  });
}

/** Returns the format in the header, with its number, and the shapes of all items. */
function shapesInDataFile(text: string): string[] {
  const lines = text.trim().split('\n');
  const [header, ...pages] = lines.map((line) => JSON.parse(line));
  const items: unknown[] = pages.flat();
  const itemShapes = items.map((item) => shapeOf(JSON.stringify(item)));
  return [`${header[0]} ${shapeOf(JSON.stringify(header))}`, ...itemShapes];
}

/** Returns the fields of each kind of line, with the version of the format. */
function shapesInBackup(text: string): string[] {
  const lines = text.trim().split('\n');
  return lines.map((line) => {
    const { kind, version = '', ...fields } = JSON.parse(line);
    return `${kind} ${version}: ${Object.keys(fields)}`;
  });
}

function shapesInFile(path: string): string[] {
  const text = readFileSync(path, 'utf8');
  if (basename(path) === REDIS_DUMP) return shapesInRedis(text);
  if (basename(path) === BACKUP_FILE) return shapesInBackup(text);
  return text.startsWith(DATA_HEADER) ? shapesInDataFile(text) : ['a file in another format'];
}

function shapesInSample(folder: string): string[] {
  const entries = globSync(STEADY_FILES, { cwd: folder, withFileTypes: true });
  const paths = entries
    .filter((each) => each.isFile())
    .map((each) => join(each.parentPath, each.name));
  return paths.flatMap((path) =>
    shapesInFile(path).map((shape) => `${shapeOf(relative(folder, path))}: ${shape}`),
  );
}

it('this version stores nothing that the samples lack', async () => {
  const folder = temporaryFolder('sample');
  for (const part of STEADY_PARTS) await writePart(folder, part);

  const current = new Set(shapesInSample(folder));
  const known = readdirSync(SAMPLES).flatMap((commit) => shapesInSample(join(SAMPLES, commit)));
  const added = [...current].filter((shape) => !known.includes(shape));

  assert.ok(current.size > 0);
  const advice =
    'A stored format has changed. Commit the change, and add a sample with ' +
    '`npx node tools/upgrade-test/write-sample.ts HEAD`. These shapes are new:';
  assert.ok(added.length === 0, [advice, ...added].join('\n'));
});
