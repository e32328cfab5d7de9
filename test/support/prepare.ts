/**
 * Installs the servers for the tests if possible, and says how to install those that are still
 * missing. npm runs it before the test scripts.
 *
 * Usage: node test/support/prepare.ts [--system | --long]
 */
import { parseArgs } from 'node:util';
import { installServers } from './install-servers.ts';
import type { TestKind } from './servers.ts';
import { installHint, mayBeMissing, serversFor } from './servers.ts';

function kindOfTests(): TestKind {
  const { values } = parseArgs({
    options: { system: { type: 'boolean' }, long: { type: 'boolean' } },
  });
  if (values.system) return 'system';
  return values.long ? 'long' : 'test';
}

const missing = installServers(serversFor(kindOfTests()));
const required = missing.filter((name) => !mayBeMissing(name));

if (required.length > 0) {
  process.stderr.write(`with CI set, the tests need servers that are ${installHint(required)}\n`);
  process.exitCode = 1;
} else if (missing.length > 0) {
  process.stderr.write(`skipping the tests of servers that are ${installHint(missing)}\n`);
}
