/**
 * The ways by which a string reaches Sluice. Each function passes the string to the real code of
 * one entrance, and returns what Sluice has understood, or the message with which it has refused.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { SluiceError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { Config } from '../../../src/config/config.ts';
import { formatConfigError } from '../../../src/config/config-errors.ts';
import type { QuickFlags } from '../../../src/config/quick-config.ts';
import type { Env } from '../../../src/config/reading/env-references.ts';
import { readOptions } from '../../../src/library/options.ts';
import type { LimiterOptions } from '../../../src/library/types/index.d.ts';
import { loadFromFile, loadFromFlags } from '../../../src/runtime/config-source.ts';
import type { Reply } from '../../support/clients/http.ts';
import type { startShop } from '../../support/instances/shop.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';

/** A running instance, for the admin API and the commands. */
export type Instance = Awaited<ReturnType<typeof startShop>>;

/** What an entrance has made of a string. */
export type Outcome = { readonly meaning: string } | { readonly refusal: string };

export type Entrance = (text: string, instance: Instance) => Outcome | Promise<Outcome>;

/** Returns the value under test from a valid configuration, in the notation of the table. */
type Meaning = (config: Config) => string;

/** The start of the name of each entrance whose messages only name a variable. */
export const VARIABLE = 'a variable';

const LIMIT = 'per-client';

/** Returns the only limit of a configuration. */
export function limitOf({ limits }: Config) {
  const [limit] = limits.values();
  assert(limit !== undefined);
  return limit;
}

/** Returns the settings of a file whose only limit has these settings. */
export function withLimit(settings: object): object {
  return { limits: { [LIMIT]: { key: 'ip', rate: '100/1m', ...settings } } };
}

/** Writes a file into a folder of its own, and returns its path. */
export function save(name: string, content: string): string {
  const path = join(temporaryFolder('entrance'), name);
  writeFileSync(path, content);
  return path;
}

/** Marks a string that {@link saveConfig} writes without quotes, so that it can be a number. */
export function unquoted(text: string): string {
  return `«${text}»`;
}

/** Writes a configuration with one route and one limit, and returns its path. */
export function saveConfig(settings: object): string {
  const routes = [{ name: 'all', respond: {}, limits: [LIMIT] }];
  const json = JSON.stringify({ routes, ...withLimit({}), ...settings });
  return save('sluice.yaml', json.replace(/"«|»"/g, ''));
}

/** Loads a configuration file, as `sluice check` does. */
export function inGateway(path: string, env: Env, meaningOf: Meaning): Outcome {
  const result = loadFromFile(path, env);
  if ('config' in result) return { meaning: meaningOf(result.config) };
  return { refusal: result.errors.map(formatConfigError).join('\n') };
}

/** Reads the argument of `createLimiter`: options, or the path of a file. */
export function inLibrary(options: LimiterOptions | string, meaningOf: Meaning): Outcome {
  try {
    const quiet = typeof options === 'string' ? options : { ...options, logger: silentLogger };
    return { meaning: meaningOf(readOptions(quiet, {}).config) };
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    return { refusal: error.message };
  }
}

/** Reads the flags of a start without a file. */
export function inFlags(flags: Partial<QuickFlags>, meaningOf: Meaning): Outcome {
  const upstream = 'http://127.0.0.1:3000';
  const result = loadFromFlags({ upstream, limit: '100/1m', env: {}, ...flags });
  if ('config' in result) return { meaning: meaningOf(result.config) };
  return { refusal: result.errors.join('\n') };
}

/** Returns the entrances of a setting that only the gateway reads: the file, and a variable. */
export function gatewayEntrances(
  settingsWith: (text: string) => object,
  meaningOf: Meaning,
): Record<string, Entrance> {
  return {
    'the file': (text) => inGateway(saveConfig(settingsWith(text)), {}, meaningOf),
    [VARIABLE]: (text) =>
      // biome-ignore lint/suspicious/noTemplateCurlyInString: this is a reference of Sluice
      inGateway(saveConfig(settingsWith('${VALUE}')), { VALUE: text }, meaningOf),
  };
}

/** Returns the entrances of a setting in a file, which the library reads too. */
export function fileEntrances(
  settingsWith: (text: string) => object,
  meaningOf: Meaning,
): Record<string, Entrance> {
  return {
    ...gatewayEntrances(settingsWith, meaningOf),
    'the file of the library': (text) => inLibrary(saveConfig(settingsWith(text)), meaningOf),
  };
}

/** Returns the outcome of a change in the admin API. `meaningOf` reads the stored record. */
export async function inAdminApi(reply: Reply, meaningOf: () => Promise<string>): Promise<Outcome> {
  if (reply.status === 200) return { meaning: await meaningOf() };
  assert.equal(reply.status, 400, reply.text());
  const { detail, hint } = reply.json() as { detail: string; hint?: string };
  return { refusal: `${detail} (${hint})` };
}

/** Returns the outcome of the function with which a command reads its argument. */
export async function inCommand(read: () => string | Promise<string>): Promise<Outcome> {
  try {
    return { meaning: await read() };
  } catch (error) {
    if (!(error instanceof SluiceError)) throw error;
    return { refusal: error.message };
  }
}
