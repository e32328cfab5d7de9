/** Describes the alerts, from the rule file for Prometheus. */
import { parse } from 'yaml';
import { THRESHOLDS } from '../chart/thresholds.ts';
import { code, table } from './markdown.ts';

const RUNBOOK = '../guides/respond-to-an-incident.md';

interface Alert {
  readonly alert: string;
  /** How long the condition must hold. Without it, the alert fires at once. */
  readonly for?: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly summary: string };
}

interface RecordingRule {
  readonly record: string;
}

interface RuleFile {
  readonly groups: readonly { readonly rules: readonly (Alert | RecordingRule)[] }[];
}

/** Returns a table of the alerts in a rule file, each with a link to its section of the runbook. */
export function alertTable(yaml: string): string {
  const { groups }: RuleFile = parse(yaml);
  const alerts = groups.flatMap(({ rules }) => rules).filter((rule) => 'alert' in rule);

  const rows = alerts.map(({ alert, for: duration, labels, annotations }) => [
    `[${alert}](${RUNBOOK}#${alert.toLowerCase()})`,
    labels.severity,
    duration === undefined ? 'immediately' : `after ${duration}`,
    withPlaceholders(annotations.summary),
  ]);
  return table(['alert', 'severity', 'fires', 'message'], rows);
}

/** Returns a table of the thresholds that the chart's values can change. */
export function thresholdTable(): string {
  const rows = Object.entries(THRESHOLDS).map(([alert, { default: value, unit, below }]) => [
    alert,
    unit,
    String(value),
    below === undefined ? '' : String(below),
  ]);
  return table(['alert', 'unit', 'default', 'must be below'], rows);
}

/** Replaces templates such as `{{ $labels.limit }}` by placeholders such as `<limit>`. */
function withPlaceholders(template: string): string {
  return template.replace(/\{\{ \$(?:labels\.)?(\w+).*?\}\}/g, code('<$1>'));
}
