/** `npm run dashboards`: writes Grafana's JSON of every dashboard into the Helm chart. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { Command } from 'commander';
import { dashboardFiles } from './files.ts';

new Command('dashboards')
  .description('Writes the dashboards for Grafana into the Helm chart.')
  .parse();

for (const { path, text } of dashboardFiles()) {
  mkdirSync(new URL('.', path), { recursive: true });
  writeFileSync(path, text);
}
