/**
 * Ends the process with one line if Node.js is too old. The command `sluice` loads this file first,
 * and so do the scripts of package.json that newcomers run. It keeps to what Node.js 10 can parse,
 * so that an old version prints no stack trace.
 */
'use strict';

// biome-ignore lint/style/useNodejsImportProtocol: Node.js 10 does not support it.
const { existsSync } = require('fs');

// The package contains dist/ but not src/. Running src/ takes a Node.js that strips types
// and supports `await using`.
const isCheckout = existsSync(`${__dirname}/../src`);
const oldest = isCheckout ? [24, 0] : [22, 13];

const [major, minor] = process.versions.node.split('.').map(Number);
if (major < oldest[0] || (major === oldest[0] && minor < oldest[1])) {
  const fix = isCheckout
    ? 'install a newer one, or run npm ci --ignore-scripts=false, which adds one ' +
      'for npm scripts such as npm run sluice -- COMMAND, except on an Intel Mac'
    : 'install a newer one';
  process.stderr.write(
    `sluice: Node.js ${process.versions.node} is too old, ` +
      `${oldest.join('.')} or later is required (${fix})\n`,
  );
  process.exit(1);
}

module.exports = { isCheckout };
