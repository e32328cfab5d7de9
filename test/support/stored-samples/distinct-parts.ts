/**
 * Finds the parts of all samples that differ from each other. Most versions change only one format,
 * so their other parts repeat an earlier sample, and opening those again would test nothing new.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { SOON, WRITTEN_AT } from './content.ts';
import { parseDump } from './redis-dump.ts';
import type { Part } from './samples.ts';
import { partsOf, SAMPLES } from './samples.ts';
import { REDIS_DUMP } from './stores.ts';

/** A part that one or several versions have written alike. */
export interface DistinctPart {
  readonly commits: readonly string[];
  /** The sample of the first of these commits. */
  readonly folder: string;
  readonly part: Part;
}

/** Two runs of one version write their times within this many milliseconds of each other. */
const TIME_STEP_MS = 300_000;
const UNIX_MILLISECONDS = /\b1\d{12}\b/g;
/** What differs between two runs of one version, besides their times in Unix milliseconds. */
const LEFT_TO_CHANCE = {
  processName: /\b[0-9a-f]{16}(\.[0-9a-f]{8})?\b/g,
  runIdOfRedis: /\b[0-9a-f]{40}/g,
  configFolder: /sluice-gateway-\w+/g,
  port: /(?<=(127\.0\.0\.1:|"fileName":"[a-z-]+))\d+/g,
  numberOfPeer: /(?<=(\}|null),\d{13},)\d+(?=\])/g,
  secondsOfRotation: /(?<="endsAt":"[\d-]+T\d\d:\d\d:)[\d.]+/g,
  refillOfTokenBucket: /(?<=\b1728)\d{5}\b/g,
};

/** Returns each part once for all samples in which only its random names and exact times differ. */
export function distinctParts(): readonly DistinctPart[] {
  const found = new Map<string, DistinctPart>();
  for (const commit of readdirSync(SAMPLES)) {
    const folder = join(SAMPLES, commit);
    for (const part of partsOf(folder)) {
      const fingerprint = fingerprintOf(join(folder, part.name), part);
      const same = found.get(fingerprint) ?? { commits: [], folder, part };
      found.set(fingerprint, { ...same, commits: [...same.commits, commit] });
    }
  }
  return [...found.values()];
}

/** Unlike a shape in `current-format.system-test.ts`, this keeps all counts and binary data. */
function fingerprintOf(ofPart: string, { name, contents }: Part): string {
  const files = readdirSync(ofPart).map((file) => {
    const text = readFileSync(join(ofPart, file), 'utf8');
    return [file, file === REDIS_DUMP ? loadedKeysOf(text) : withoutChance(text)];
  });
  return JSON.stringify([name, contents.map((content) => content.name), files]);
}

/** Describes the keys of a dump that have not expired before the first check. */
function loadedKeysOf(dump: string): string[] {
  return parseDump(dump).flatMap(({ key, ttlMs = Number.POSITIVE_INFINITY, value }) => {
    if (ttlMs <= SOON - WRITTEN_AT) return [];
    return withoutChance(`${key} ${Math.round(ttlMs / TIME_STEP_MS)} ${JSON.stringify(value)}`);
  });
}

function withoutChance(text: string): string {
  return Object.entries(LEFT_TO_CHANCE)
    .reduce((rest, [name, pattern]) => rest.replace(pattern, `<${name}>`), text)
    .replace(UNIX_MILLISECONDS, (time) => `<${Math.round(Number(time) / TIME_STEP_MS)}>`);
}
