/**
 * Makes the files of the repository name the new version. `npm version` runs this before it commits
 * and tags.
 *
 * Usage: npm version 0.4.0
 */
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { Command } from 'commander';
import manifest from '../../package.json' with { type: 'json' };
import { withRelease } from './changelog.ts';

new Command('prepare.ts')
  .description('Writes the version of package.json into other files. "npm version" runs it.')
  .parse();

const { version } = manifest;

function edit(file: string, pattern: RegExp, replacement: string): void {
  writeFileSync(file, readFileSync(file, 'utf8').replaceAll(pattern, replacement));
}

// The changelog comes first, so that no other file has changed if it is refused.
const today = new Date().toISOString().slice(0, 10);
writeFileSync('CHANGELOG.md', withRelease(readFileSync('CHANGELOG.md', 'utf8'), version, today));

edit('helm/sluice/Chart.yaml', /^(version|appVersion): .*$/gm, `$1: ${version}`);
edit('docs/reference/openapi.json', /^( {4}"version"): ".*"/gm, `$1: "${version}"`);

for (const file of ['README.md', 'Dockerfile', ...globSync('docs/**/*.md')]) {
  edit(file, /sluice:\d+\.\d+\.\d+/g, `sluice:${version}`);
  // Until the package is published, all pages start Sluice from a clone of the repository.
  edit(file, /<!-- clone -->\n[\s\S]*?<!-- release\n([\s\S]*?)-->\n/g, '$1');
  edit(file, /npm start --(?= -)|npm run -s sluice --/g, 'npx sluice-gateway');
  edit(file, /npm start --/g, 'npx sluice-gateway run');
  edit(file, /npm start/g, 'npx sluice-gateway');
}
