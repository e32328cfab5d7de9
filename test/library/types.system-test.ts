/** Compiles an application against the published types. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { copyFileSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { ROOT, readRecipe } from '../support/docs/markdown.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

const MANIFEST = {
  exports: { import: { types: './index.d.mts' }, require: { types: './index.d.cts' } },
};
const ES_MODULE = `
import { createLimiter, type Decision } from 'sluice-gateway';
declare global { namespace Express { interface Request { user?: { id: string } } } }

const limiter = createLimiter({
  name: 'api',
  rate: ['10/1s', '100/1m'],
  redis: process.env['REDIS_URL'],
});
limiter.express({ key: (request) => request.user?.id });
export const GET = limiter.fetch(
  (request: Request & { id: string }) => new Response(request.id),
  { key: () => 'a' },
);
export const typed: (request: Request & { id: string }) => Promise<Response> = GET;
export const proxy = limiter.fetch(async () => {}, { key: () => new URL('urn:user:1') });
export const decision: Decision = await limiter.take(['a', 42], { cost: 5 });
const call = await limiter.reserve({ free: 'a' });
if (call.allowed) await call.settle(7);

// @ts-expect-error a rate has a window
createLimiter({ rate: '100' });
// @ts-expect-error an option of another library
createLimiter({ rate: '100/1m', windowMs: 1 });
`;
const COMMON_JS = `
import sluice = require('sluice-gateway');
sluice.createLimiter('sluice.yaml').close().then(() => {});
`;
/** The members of `@types/express` that the adapter and the reference's example use. */
const EXPRESS_TYPES = `
declare module 'express' {
  import type { IncomingMessage, ServerResponse } from 'node:http';
  export interface Request extends IncomingMessage, Express.Request {
    body: any;
    get(name: string): string | undefined;
  }
  export interface Response extends ServerResponse {
    json(body: unknown): this;
  }
}
`;
/** The reference's example for the options `key` and `onDenied`. */
const REFERENCE_EXAMPLE = `
declare const app: { use(middleware: unknown): void };
declare const limiter: import('sluice-gateway').Limiter;
${readRecipe('Options of adapters', 'docs/reference/library.md', 'ts')}
`;

test('the published types compile strictly, as an ES module and as CommonJS', async () => {
  const folder = temporaryFolder('types');
  const published = join(folder, 'node_modules/sluice-gateway');
  mkdirSync(published, { recursive: true });
  symlinkSync(join(ROOT, 'node_modules/@types'), join(folder, 'node_modules/@types'));
  writeFileSync(join(published, 'package.json'), JSON.stringify(MANIFEST));
  for (const file of ['index.d.mts', 'index.d.cts'])
    copyFileSync(join(ROOT, 'src/library/types/index.d.ts'), join(published, file));
  writeFileSync(join(folder, 'app.mts'), ES_MODULE);
  writeFileSync(join(folder, 'app.cts'), COMMON_JS);
  writeFileSync(join(folder, 'express.d.ts'), EXPRESS_TYPES);
  writeFileSync(join(folder, 'reference.mts'), REFERENCE_EXAMPLE);
  const flags =
    '--noEmit --strict --exactOptionalPropertyTypes --noUncheckedIndexedAccess --module nodenext';
  const sources = ['app.mts', 'app.cts', 'express.d.ts', 'reference.mts'];
  const files = ['--target', 'es2022', '--types', 'node', ...sources];
  const tsc = join(ROOT, 'node_modules/.bin/tsc');
  // Rejects if there are errors, which it prints.
  const { stdout } = await promisify(execFile)(tsc, [...flags.split(' '), ...files], {
    cwd: folder,
  }).catch((error: { readonly stdout: string }) => error);
  assert.equal(stdout, '');
});
