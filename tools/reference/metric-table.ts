/** Describes metrics, from a scrape in the Prometheus text format. */
import { code, sentence, table } from './markdown.ts';

const DECLARATION = /^# HELP (\S+) (.*)\n# TYPE \1 (\S+)$/gm;

/** Returns a table of the metrics whose names start with the prefix, sorted by name. */
export function metricTable(exposition: string, prefix: string): string {
  const rows = [...exposition.matchAll(DECLARATION)]
    .map(([, name = '', help = '', type = '']) => ({ name, help, type }))
    .filter(({ name }) => name.startsWith(prefix))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, help, type }) => {
      const labels = labelsOf(name, exposition).map(code).join(', ');
      return [code(name), type, labels, sentence(help.replace(/^Total number of /, ''))];
    });
  return table(['metric', 'type', 'labels', 'meaning'], rows);
}

/** Returns the labels of the first sample of a metric, without the label of histogram buckets. */
function labelsOf(name: string, exposition: string): string[] {
  const [, pairs = ''] = new RegExp(`^${name}(?:_bucket)?\\{(.*)\\} `, 'm').exec(exposition) ?? [];
  const labels = pairs.match(/[a-z_]+(?==")/g) ?? [];
  return labels.filter((label) => label !== 'le');
}
