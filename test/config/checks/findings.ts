/** Runs the checks of a configuration on a few limits. */
import { loadConfig } from '../../../src/config/load-config.ts';

/**
 * Returns the codes of the errors, or else of the warnings, of a file with one route.
 *
 * @param limits the settings of each limit of the route besides `rate`, in the flow style of YAML
 * @param more further settings of the file
 */
export function findingsOf(limits: Readonly<Record<string, string>>, more = ''): string[] {
  const lines = [
    more,
    `routes: [{ respond: {}, limits: [${Object.keys(limits).join(', ')}] }]`,
    'limits:',
    ...Object.entries(limits).map(([name, text]) => `  ${name}: { rate: 100/1m, ${text} }`),
  ];
  const result = loadConfig(lines.join('\n'), 'sluice.yaml', {});
  return ('errors' in result ? result.errors : result.warnings).map(({ code }) => code);
}
