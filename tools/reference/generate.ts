/** `npm run reference`: writes the generated tables into the pages of docs/reference/. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import { ROOT, referencePages } from './reference-pages.ts';

new Command('reference').description('Writes the generated tables of docs/reference.').parse();

for (const { path, text } of await referencePages()) writeFileSync(join(ROOT, path), text);
