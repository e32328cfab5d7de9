/** Lets a commit write a sample of its stored data, which `npm test` opens from then on. */
import { cpSync, existsSync, mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { program } from 'commander';
import { installServers } from '../../test/support/servers/install-servers.ts';
import { REDIS_SERVER } from '../../test/support/servers/redis.ts';
import { SAMPLES, writeSample } from '../../test/support/stored-samples/samples.ts';
import { isCommit, shortHashOf, unpackVersion } from './earlier-version.ts';

const [ref = ''] = program
  .name('npx node tools/upgrade-test/write-sample.ts')
  .description('Adds a sample of the data that a version stores to test/stored-formats/samples/.')
  .argument('<ref>', 'tag or commit of the version, such as HEAD')
  .parse().args;
if (!isCommit(ref)) program.error(`${ref} is not a commit of this clone (run git fetch --tags)`);

const target = relative('.', join(SAMPLES, shortHashOf(ref)));
if (existsSync(target)) program.error(`${target} exists, and a sample is never written again`);

installServers([REDIS_SERVER]);
using folder = mkdtempDisposableSync(join(tmpdir(), 'sluice-sample-'));
const version = unpackVersion(ref, folder.path);
// The sources are compiled only at their first start.
process.env['NODE_COMPILE_CACHE'] = join(folder.path, 'compile-cache');

// A run that fails must not leave half a sample in the repository.
const sample = join(folder.path, 'sample');
await writeSample(sample, version);
cpSync(sample, target, { recursive: true });
process.stdout.write(`wrote ${target}\n`);
