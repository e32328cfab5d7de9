/**
 * Stops the tests and the demo with one line if Node.js is too old for them. npm uses the Node.js
 * of the system if the one in `devDependencies` is missing, as after `npm ci --ignore-scripts`.
 * This file is JavaScript, because an old Node.js cannot load TypeScript.
 */
'use strict';

const { devDependencies } = require('../package.json');

const oldest = Number.parseInt(devDependencies.node, 10);

if (Number.parseInt(process.versions.node, 10) < oldest) {
  process.stderr.write(
    `Node.js ${process.versions.node} is too old, ${oldest} or later is required ` +
      '(run npm ci --ignore-scripts=false, which installs a newer version)\n',
  );
  process.exitCode = 1;
}
