/**
 * The script `prepare` of package.json, which builds dist/ when somebody installs Sluice from a git
 * URL. npm clones the repository, runs `npm install` in the clone, runs this script, and packs the
 * `files` of package.json.
 *
 * npm also runs this script at the end of `npm ci` and `npm install` in any clone, which need no
 * bundles. This file is JavaScript, because these commands must succeed with Node.js 20.
 */
'use strict';

const { existsSync, realpathSync } = require('node:fs');
const { join } = require('node:path');
const { name, version } = require('../../package.json');

const ROOT = join(__dirname, '../..');
const { env } = process;

const isGlobal = env.npm_config_global === 'true' || env.npm_config_location === 'global';
const installsDependenciesOfClone =
  ['ci', 'install'].includes(env.npm_command) &&
  env.npm_config_local_prefix !== undefined &&
  realpathSync(env.npm_config_local_prefix) === ROOT;

if (isGlobal && !existsSync(join(ROOT, 'node_modules/esbuild'))) {
  // npm passes --global on to its `npm install` in the clone. That command then installs no
  // dependencies, and replaces the global package with a link to the temporary clone.
  process.stderr.write(
    'sluice: npm cannot build Sluice during a global installation. Build it first:\n' +
      `npm pack --allow-git=all GIT_URL && npm install --global ./${name}-${version}.tgz\n`,
  );
  process.exitCode = 1;
} else if (!installsDependenciesOfClone) {
  require('../../bin/check-node.cjs');
  void import('./npm-package.ts').then(({ buildPackageBundles }) => buildPackageBundles(ROOT));
}
