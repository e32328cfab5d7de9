#!/usr/bin/env node
/**
 * The command `sluice`: checks the version of Node.js, then loads the program. This file keeps to
 * what Node.js 10 can parse, so that an old version prints one line instead of a stack trace.
 */
'use strict';

const { isCheckout } = require('./check-node.cjs');
const { enableCompileCache } = require('node:module');

// Halves the time that later starts take. Without permission to write there, each start compiles
// everything.
enableCompileCache(`${__dirname}/../node_modules/.cache/node`);

import(isCheckout ? '../src/main.ts' : '../dist/main.js').catch((error) => {
  // An installation from git has no dist/ if npm did not run the script `prepare`.
  const fix = isCheckout ? 'run npm ci' : 'install Sluice again, with --ignore-scripts=false';
  // A missing module has a code. An error without one is a bug.
  const message =
    error.code === undefined
      ? `internal error: ${error.stack}`
      : `${error.message.split('\n')[0]} (${fix})`;
  process.stderr.write(`sluice: ${message}\n`);
  process.exitCode = 1;
});
