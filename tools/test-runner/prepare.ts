/**
 * Installs the servers for the tests if possible, and says how to install those that are still
 * missing. Writes the groups of the tests. The test scripts run it first.
 */
import { mkdirSync } from 'node:fs';
import { program } from 'commander';
import { installServers } from '../../test/support/servers/install-servers.ts';
import type { TestKind } from '../../test/support/servers/servers.ts';
import { installHint, mayBeMissing, serversFor } from '../../test/support/servers/servers.ts';
import { writeGroups } from './groups.ts';

function kindOfTests(): TestKind {
  const values = program
    .description('Installs the servers for npm test.')
    .option('--system', 'also install those of the system tests')
    .option('--long', 'also install those of the long tests')
    .parse()
    .opts<{ system?: true; long?: true }>();

  if (values.system) return 'system';
  return values.long ? 'long' : 'test';
}

const kind = kindOfTests();
// The runner does not create the folder of `.cache/failed-tests.txt`.
mkdirSync('.cache', { recursive: true });
if (kind !== 'long') writeGroups('.', kind);

const missing = installServers(serversFor(kind));
const required = missing.filter((name) => !mayBeMissing(name));

if (required.length > 0) {
  process.stderr.write(`with CI set, the tests need servers that are ${installHint(required)}\n`);
  process.exitCode = 1;
} else if (missing.length > 0 && kind !== 'test') {
  // `reporter.ts` ends a run with the complete command only for the servers of `npm test`.
  process.stderr.write(`skipping the tests of servers that are ${installHint(missing)}\n`);
}
