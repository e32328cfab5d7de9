/**
 * Builds the bundle that ships, for the tests that spawn Sluice: it starts in half the time of the
 * sources. The test scripts pass this module to `--test-global-setup`. A test file that runs
 * without it spawns the sources, so no test meets a stale bundle.
 */
import { fileURLToPath } from 'node:url';
import { buildBundles } from '../build.ts';

const DIST = new URL('../../.cache/dist/', import.meta.url);

/** Runs once in the process of `node --test`, whose environment the test files inherit. */
export async function globalSetup(): Promise<void> {
  await buildBundles(fileURLToPath(DIST));
  process.env['SLUICE_TEST_BUNDLE'] = fileURLToPath(new URL('main.js', DIST));
}
