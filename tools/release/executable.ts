/**
 * Builds the program for machines without Node.js: an archive with one executable file, its
 * licenses and a systemd unit. It contains the Node.js that runs this script.
 *
 * Run it with Node.js 24, as `npm run executable` does: newer versions need libatomic, which Debian
 * and Ubuntu lack.
 */
import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { arch, execPath, platform, stdout } from 'node:process';
import { Command } from 'commander';
import { build } from 'esbuild';
import { bundledPackages, bundleOptions, licenses, sbom } from '../build.ts';

const command = new Command('executable.ts')
  .description('Builds an archive with Sluice as one executable file.')
  .argument('[folder]', 'where to write the result', 'artifacts')
  .parse();

const output = resolve(command.processedArgs[0]);
const name = `sluice-${platform}-${arch}`;
mkdirSync(output, { recursive: true });
const folder = mkdtempSync(join(tmpdir(), 'sluice-executable-'));
const run = (program: string, ...args: readonly string[]) =>
  execFileSync(program, args, { stdio: 'inherit' });
try {
  const bundle = join(folder, 'main.cjs');
  const blob = join(folder, 'main.blob');
  const executable = join(folder, 'sluice');
  const { metafile } = await build({
    ...bundleOptions,
    entryPoints: ['tools/release/executable-main.ts'],
    outfile: bundle,
    format: 'cjs',
    define: { ...bundleOptions.define, 'import.meta.url': 'PROGRAM_URL' },
    banner: { js: "const PROGRAM_URL = require('node:url').pathToFileURL(process.execPath).href;" },
  });

  // See https://nodejs.org/docs/latest-v24.x/api/single-executable-applications.html.
  const settings = {
    main: bundle,
    output: blob,
    disableExperimentalSEAWarning: true,
    useCodeCache: true,
    // The thread that loads a changed configuration starts from it.
    assets: { 'main.cjs': bundle },
  };
  writeFileSync(join(folder, 'sea.json'), JSON.stringify(settings));
  run(execPath, '--experimental-sea-config', join(folder, 'sea.json'));
  copyFileSync(execPath, executable);
  if (platform === 'darwin') run('codesign', '--remove-signature', executable);
  const fuse = ['--sentinel-fuse', 'NODE_SEA_FUSE_fce680ab2cc467b6e072b8b5df1996b2'];
  const segment = platform === 'darwin' ? ['--macho-segment-name', 'NODE_SEA'] : [];
  run('npx', '--yes', 'postject', executable, 'NODE_SEA_BLOB', blob, ...fuse, ...segment);
  if (platform === 'darwin') run('codesign', '--sign', '-', executable);

  const packages = bundledPackages(metafile);
  const nodeLicense = globSync(join(dirname(execPath), '../LICENSE')).map((file) =>
    readFileSync(file, 'utf8'),
  );
  writeFileSync(
    join(folder, 'THIRD-PARTY-LICENSES'),
    [licenses(packages), ...nodeLicense].join('\n'),
  );
  writeFileSync(join(output, `${name}.cdx.json`), sbom(packages, { includesNode: true }));
  copyFileSync('LICENSE', join(folder, 'LICENSE'));
  copyFileSync('config/sluice.service', join(folder, 'sluice.service'));

  const archive = join(output, `${name}.tar.gz`);
  const contents = ['sluice', 'sluice.service', 'LICENSE', 'THIRD-PARTY-LICENSES'];
  run('tar', '-czf', archive, '-C', folder, ...contents);
  stdout.write(`${archive}\n`);
} finally {
  rmSync(folder, { recursive: true, force: true });
}
