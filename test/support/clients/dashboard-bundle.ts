/**
 * Gives a page the scripts of the dashboard as one file. Otherwise, the requests for about 50
 * modules take a third of the CPU time of opening the page.
 */
import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { build, stop } from 'esbuild';
import type { Page } from 'playwright-core';
import { packageFiles } from '../../../src/extensions/dashboard/page/package-files.ts';

const DASHBOARD = join(import.meta.dirname, '../../../src/extensions/dashboard');

let bundleInBase64: Promise<string> | undefined;

/** Returns the source of a module that the admin listener serves below `/page/`. */
function sourceOf(name: string): string {
  const asset = join(DASHBOARD, 'page/assets', name);
  if (existsSync(asset)) return asset;
  return packageFiles().get(name) ?? join(DASHBOARD, 'presentation', name);
}

async function buildBundle(): Promise<string> {
  const { outputFiles } = await build({
    entryPoints: [sourceOf('main.js')],
    bundle: true,
    format: 'esm',
    write: false,
    plugins: [
      {
        name: 'flat-folder',
        setup: ({ onResolve }) =>
          onResolve({ filter: /^\.\// }, ({ path }) => ({ path: sourceOf(basename(path)) })),
      },
    ],
  });
  await stop();
  return Buffer.concat(outputFiles.map(({ contents }) => contents)).toString('base64');
}

/** Answers the page's request for `main.js` with the bundle. Call it before the page loads. */
export async function useDashboardBundle(page: Page): Promise<void> {
  bundleInBase64 ??= buildBundle();
  const body = await bundleInBase64;
  const responseHeaders = [{ name: 'content-type', value: 'text/javascript; charset=utf-8' }];

  // `page.route` would pass every request of the page through this process.
  const session = await page.context().newCDPSession(page);
  session.on('Fetch.requestPaused', ({ requestId }) => {
    const response = { requestId, responseCode: 200, responseHeaders, body };
    // This fails only if the page has been closed or left in the meantime.
    session.send('Fetch.fulfillRequest', response).catch(() => {});
  });
  await session.send('Fetch.enable', { patterns: [{ urlPattern: '*/page/main.js' }] });
}
