/**
 * Bundles Sluice into dist/ for the npm package and the container image: the program, and the
 * library for applications. ioredis is part of the program, but a dependency of the library, so
 * that the tracing of an application sees its commands.
 */
import { copyFileSync, globSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { Command } from 'commander';
import type { BuildOptions, Metafile } from 'esbuild';
import { build } from 'esbuild';
import manifest from '../package.json' with { type: 'json' };
import { packageFiles } from '../src/extensions/dashboard/page/package-files.ts';
import { loadScript } from '../src/redis/lua-script.ts';

process.chdir(join(import.meta.dirname, '..'));

const scripts = globSync(['lua/*.lua', 'lua/extensions/*.lua']).map((file) => [
  basename(file),
  loadScript(basename(file, '.lua')).source,
]);
const assets = globSync('src/extensions/dashboard/{page/assets,presentation}/*.{css,html,js,svg}');
const pagePaths = new Map([
  ...assets.map((path) => [basename(path), path] as const),
  ...packageFiles(),
]);
const page = Array.from(pagePaths, ([name, path]) => [name, readFileSync(path, 'utf8')]);

export const bundleOptions = {
  bundle: true,
  platform: 'node',
  target: 'node22.13',
  metafile: true,
  define: {
    LUA_SCRIPTS: JSON.stringify(JSON.stringify(Object.fromEntries(scripts))),
    PAGE_FILES: JSON.stringify(JSON.stringify(Object.fromEntries(page))),
  },
} satisfies BuildOptions;

/** Describes what the bundles are shipped in. */
interface Distribution {
  /** The image and the executables include Node.js. The npm package does not. */
  readonly includesNode: boolean;
}

/** Replaces the contents of the folder `dist` with the bundles, their types, licenses and SBOM. */
export async function buildBundles(
  dist: string,
  distribution: Distribution = { includesNode: true },
): Promise<void> {
  rmSync(dist, { recursive: true, force: true });

  // Commands load only the chunks that they need. Chunks that workers and threads start from are in
  // the same folder. Loading the whole program takes 0.1 s.
  const program = await build({
    ...bundleOptions,
    entryPoints: ['src/main.ts'],
    outdir: dist,
    format: 'esm',
    splitting: true,
    // Some dependencies are CommonJS modules, which call `require`. esbuild does not know the names
    // in a banner, so the import has one that no module declares.
    banner: {
      js:
        "import { createRequire as createBundleRequire } from 'node:module';\n" +
        'const require = createBundleRequire(import.meta.url);',
    },
  });

  // One CommonJS file for `import` and `require`: two builds would count apart, and Jest cannot
  // require ES modules.
  const library = await build({
    ...bundleOptions,
    entryPoints: ['src/library/index.ts'],
    outfile: join(dist, 'index.cjs'),
    format: 'cjs',
    external: ['ioredis'],
    logOverride: { 'empty-import-meta': 'silent' },
    banner: {
      js: [
        // npm only warns about an old Node.js, on which some calls would fail.
        "if (!Promise.withResolvers) throw new Error('sluice-gateway " +
          "requires Node.js 22.13 or later, not ' + process.version);",
        // Tests of applications replace the global functions, but need the connection to Redis.
        'const { clearInterval, clearTimeout, setImmediate, ' +
          "setInterval, setTimeout } = require('node:timers');",
      ].join('\n'),
    },
  });
  writeFileSync(join(dist, 'index.mjs'), "export { createLimiter } from './index.cjs';\n");
  for (const file of ['index.d.mts', 'index.d.cts']) {
    copyFileSync('src/library/types/index.d.ts', join(dist, file));
  }

  const packages = bundledPackages(program.metafile, library.metafile);
  writeFileSync(join(dist, 'THIRD-PARTY-LICENSES'), licenses(packages));
  writeFileSync(join(dist, 'sbom.cdx.json'), sbom(packages, distribution));
}

interface BundledPackage {
  readonly folder: string;
  readonly name: string;
  readonly version: string;
  readonly license?: string;
  readonly author?: string;
  /** The source files that are part of a bundle. */
  readonly sources: readonly string[];
}

/** Each package once, also if several folders have the same version. */
export function bundledPackages(...bundles: readonly Metafile[]): readonly BundledPackage[] {
  const modules = bundles.flatMap((bundle) => Object.keys(bundle.inputs));
  // The files of the dashboard are part of a bundle as text, so esbuild does not list them.
  const inputs = [...modules, ...packageFiles().values()];
  const folders = new Set(
    inputs.flatMap((file) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []),
  );
  const packages = new Map<string, BundledPackage>();
  for (const folder of folders) {
    const read = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as BundledPackage;
    const sources = inputs.filter((file) => file.startsWith(`${folder}/`));
    packages.set(`${read.name} ${read.version}`, { ...read, folder, sources });
  }
  return [...packages.values()];
}

/** Returns the license file of a package, or else what its manifest or its sources state. */
function licenseOf({ folder, license, author, sources }: BundledPackage): string {
  const file = readdirSync(folder).find((name) => /^licen[cs]e/i.test(name));
  if (file !== undefined) return readFileSync(join(folder, file), 'utf8').trim();
  if (license && author) return `${license} License, ${author}`;

  const notices = new Set(sources.flatMap(copyrightNoticeOf));
  if (license && notices.size > 0) return [license, ...notices].join('\n\n');
  throw new Error(`${folder} has no license, so it must not be bundled`);
}

/** Returns the comment at the start of a source file, if it is a copyright notice. */
function copyrightNoticeOf(source: string): string[] {
  const comment = /^\/\/ Copyright.*\n(?:\/\/.*\n)*/.exec(readFileSync(source, 'utf8'));
  return comment === null ? [] : [comment[0].replace(/^\/\/ ?/gm, '').trim()];
}

/** Returns each license text once, with the bundled packages that use it. */
export function licenses(packages: readonly BundledPackage[]): string {
  const users = Map.groupBy(packages, licenseOf);
  return Array.from(
    users,
    ([text, names]) =>
      `${names.map(({ name, version }) => `${name} ${version}`).join('\n')}\n\n${text}\n`,
  ).join(`\n${'-'.repeat(80)}\n\n`);
}

/**
 * Lists the packages of a bundle as CycloneDX. A distribution that includes Node.js is assumed to
 * include the version that runs this script.
 */
export function sbom(packages: readonly BundledPackage[], { includesNode }: Distribution): string {
  const component = (
    type: string,
    { name, version, license }: Omit<BundledPackage, 'folder' | 'sources'>,
  ) => ({
    type,
    name,
    version,
    purl: `pkg:npm/${name.replace('@', '%40')}@${version}`,
    ...(license === undefined ? {} : { licenses: [{ expression: license }] }),
  });
  const node = process.versions.node;
  const runtime = {
    type: 'platform',
    name: 'node',
    version: node,
    cpe: `cpe:2.3:a:nodejs:node.js:${node}:*:*:*:*:*:*:*`,
  };
  const libraries = packages.map((each) => component('library', each));
  const components = includesNode ? [runtime, ...libraries] : libraries;
  const document = {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    metadata: { component: component('application', manifest) },
  };
  return `${JSON.stringify({ ...document, components }, undefined, 1)}\n`;
}

if (import.meta.main) {
  new Command('build').description('Bundles the program and the library into dist/.').parse();
  await buildBundles('dist');
}
