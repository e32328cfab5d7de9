/**
 * The pages of the reference with parts that come from the code. The invisible link definitions
 * `[name-start]: #` and `[name-end]: #` enclose each generated part. The rest is written by hand.
 * The OpenAPI document of the admin API is generated as a whole.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import manifest from '../../package.json' with { type: 'json' };
import type { OpenApi } from './admin-route-table.ts';
import { adminRouteTable } from './admin-route-table.ts';
import { alertTable, thresholdTable } from './alert-table.ts';
import { commandSections } from './command-sections.ts';
import { httpErrorTable, programErrorTable } from './error-tables.ts';
import { inspectInstance } from './inspect-instance.ts';
import { metricTable } from './metric-table.ts';
import { settingSections } from './setting-sections.ts';

export const ROOT = join(import.meta.dirname, '../..');

export interface ReferencePage {
  /** Relative to the repository. */
  readonly path: string;
  readonly text: string;
}

/**
 * Returns the pages as they should be, without writing them.
 *
 * @throws Error if a page has lost the markers around a generated part.
 */
export async function referencePages(): Promise<ReferencePage[]> {
  const { exposition, openApi } = await inspectInstance();
  const rules = readFileSync(join(ROOT, 'helm/sluice/rules/sluice.rules.yaml'), 'utf8');

  return [
    pageWith('docs/reference/configuration.md', settingSections()),
    pageWith('docs/reference/command-line.md', { commands: commandSections() }),
    pageWith('docs/reference/admin-api.md', { routes: adminRouteTable(openApi) }),
    { path: 'docs/reference/openapi.json', text: openApiDocument(openApi) },
    pageWith('docs/reference/metrics.md', {
      'sluice-metrics': metricTable(exposition, 'sluice_'),
      alerts: alertTable(rules),
      thresholds: thresholdTable(),
    }),
    pageWith('docs/reference/errors.md', {
      'http-errors': httpErrorTable(),
      'program-errors': programErrorTable(),
    }),
  ];
}

/** Formats the document with the version of the package, which the inspected instance lacks. */
function openApiDocument(openApi: OpenApi): string {
  const info = { ...openApi.info, version: manifest.version };
  return `${JSON.stringify({ ...openApi, info }, null, 2)}\n`;
}

/** Reads a page, and replaces its generated parts, which are given by their marker names. */
function pageWith(path: string, parts: Readonly<Record<string, string>>): ReferencePage {
  let text = readFileSync(join(ROOT, path), 'utf8');

  for (const [name, part] of Object.entries(parts)) {
    const startMarker = `[${name}-start]: #`;
    const endMarker = `[${name}-end]: #`;
    const start = text.indexOf(startMarker);
    const end = text.indexOf(endMarker);
    if (start === -1 || end < start) {
      throw new Error(`${path} needs the lines "${startMarker}" and "${endMarker}"`);
    }
    text = `${text.slice(0, start)}${startMarker}\n\n${part}\n\n${text.slice(end)}`;
  }
  return { path, text };
}
