import { pathToFileURL } from 'node:url';

const bundle = process.env['SLUICE_TEST_BUNDLE'];

/** What a child process imports: the bundle, which loads faster, or else the sources. */
export const LIBRARY_URL =
  bundle === undefined
    ? new URL('../../src/library/index.ts', import.meta.url)
    : new URL('index.mjs', pathToFileURL(bundle));
