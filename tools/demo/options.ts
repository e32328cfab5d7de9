/** The flags of the demo. */
import { parseArgs } from 'node:util';
import { GREEDY_CLIENT } from './clients.ts';
import type { Ports } from './ports.ts';
import { listPorts } from './ports.ts';
import { INSTANCE_COUNT } from './shop.ts';

/** What the command line of the demo has asked for. */
export interface DemoOptions {
  /** Whether to check the Grafana dashboards and exit, instead of telling the story. */
  readonly check: boolean;
  /** Average requests per second of the greedy client, to all instances together. */
  readonly perSecond: number;
  readonly ports: Ports;
}

const DEFAULT_RATE = 200;
const MAX_RATE = 5_000;
const MAX_PORT = 65_535;

export const USAGE = `usage: npm run demo -- [OPTIONS]

Starts three instances in front of a shop, on 127.0.0.1, and shows how they
enforce one limit together, also while a shard of Redis is down.

  --rate N           requests per second of ${GREEDY_CLIENT} (default ${DEFAULT_RATE})
  --gateways PORTS   ports of the instances (default 8080,8081,8082 if free)
  --admins PORTS     ports of their dashboards (default 9088,9087,9086 if free)
  --prometheus PORT  port for Prometheus (default 9099 if free)
  --grafana PORT     port for Grafana (default 3000 if free)
  --check            check that every Grafana panel has data, and exit`;

/**
 * Parses the command line.
 *
 * @throws Error with one line that names the invalid flag
 */
export function readOptions(args: readonly string[]): DemoOptions | 'help' {
  const { values } = parseArgs({
    args: [...args],
    options: {
      check: { type: 'boolean', default: false },
      help: { type: 'boolean', short: 'h', default: false },
      rate: { type: 'string', default: String(DEFAULT_RATE) },
      gateways: { type: 'string' },
      admins: { type: 'string' },
      prometheus: { type: 'string' },
      grafana: { type: 'string' },
    },
  });
  if (values.help) return 'help';

  const ports: Ports = {
    gateways: parseInstancePorts('--gateways', values.gateways),
    admins: parseInstancePorts('--admins', values.admins),
    prometheus: parsePort('--prometheus', values.prometheus),
    grafana: parsePort('--grafana', values.grafana),
  };
  rejectDuplicates(listPorts(ports));

  return { check: values.check, perSecond: parseWhole('--rate', values.rate, MAX_RATE), ports };
}

function parseWhole(flag: string, text: string, max: number): number {
  const number = Number(text);
  if (!/^[1-9]\d*$/.test(text) || number > max) {
    throw new Error(`${flag} takes a whole number from 1 to ${max}, not ${JSON.stringify(text)}`);
  }
  return number;
}

function parsePort(flag: string, text: string | undefined): number | undefined {
  return text === undefined ? undefined : parseWhole(flag, text, MAX_PORT);
}

/** Instances beyond the end of the list get their default ports. */
function parseInstancePorts(flag: string, text: string | undefined): readonly number[] {
  if (text === undefined) return [];

  const ports = text.split(',');
  if (ports.length > INSTANCE_COUNT) {
    throw new Error(`${flag} takes at most ${INSTANCE_COUNT} ports, not ${JSON.stringify(text)}`);
  }
  return ports.map((port) => parseWhole(flag, port, MAX_PORT));
}

function rejectDuplicates(ports: readonly number[]): void {
  const duplicate = ports.find((port, index) => ports.indexOf(port) !== index);
  if (duplicate !== undefined) throw new Error(`port ${duplicate} is given twice`);
}
