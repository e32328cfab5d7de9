/** The examples at the end of `--help`. */
import type { Command } from 'commander';

/** The arguments of the examples, by command. The first one is also in the help of the program. */
const EXAMPLES: Readonly<Record<string, readonly string[]>> = {
  run: [
    '--upstream http://localhost:3000 --limit 100/1m',
    '-u http://localhost:3000 -l 100/1m --redis redis://localhost:6379',
    'production.yaml',
  ],
  check: ['--strict sluice.yaml'],
  explain: ['http://localhost/orders', "-X POST -H 'x-api-key: abc' http://localhost/orders"],
  schema: ['> sluice.schema.json'],
  healthcheck: ['--admin 127.0.0.1:9088'],
  status: ['--fleet', '--admin 10.1.2.3:9088 --json'],
  top: ['--fleet', '--limit per-client --once --json'],
  block: [
    '203.0.113.7 --for 1h --reason scraping',
    "'ACME Corp'",
    'customer:team=acme',
    '192.0.2.9 198.51.100.0/24',
    'header:x-api-key=sha256=ungWv48Bz-pBQUDeXa4iIw',
    "'header:user-agent=*GPTBot*'",
    '--list',
  ],
  unblock: ['203.0.113.7', "'ACME Corp'", '192.0.2.9 198.51.100.0/24'],
  quota: [
    '203.0.113.7',
    'header:x-api-key=abc --limit monthly --reset',
    '203.0.113.7,ada --limit guesses --reset',
    "'ACME Corp' --limit per-key --rate 1000/1h --for 1d",
    "'ACME Corp' --limit per-key --remove-override",
  ],
  customer: [
    "add --label 'ACME Corp' --team acme --plan pro < key.txt",
    "set 'ACME Corp' --plan pro",
    "set 'ACME Corp' --clear expires",
    "remove 'ACME Corp'",
    "rotate 'ACME Corp' --grace 7d < new-key.txt",
    'unrotate credential=sha256=ungWv48Bz-pBQUDeXa4iIw',
    'import customers.csv --dry-run',
    'list',
    'list --team acme --csv > acme.csv',
  ],
  team: [
    "set acme --label 'ACME Corp' --plan pro --first-day 17",
    'set acme --clear plan',
    'remove acme',
    'list',
  ],
  usage: [
    'list --limit monthly --period last --csv > usage.csv',
    'adjust acme --limit monthly --units=-500 --id ticket-42 --reason outage',
    'adjust --limit monthly --file usage-so-far.csv',
    'adjustments acme --limit monthly',
    'acknowledge --limit monthly --period last',
  ],
  backup: ['sluice.backup'],
  restore: ['sluice.backup', 'sluice.backup --traffic-stopped --admin 10.1.2.3:9088'],
  replay: ['--limit 100/1m access.log', '--config new.yaml --against sluice.yaml access.log'],
  suggest: ['access.log'],
};

/** Adds examples to the help of the program and of each of its commands. */
export function addExamples(program: Command): void {
  for (const command of program.commands) command.addHelpText('after', section(linesOf(command)));

  const firstLines = program.commands.flatMap((command) => linesOf(command).slice(0, 1));
  program.addHelpText('after', section(firstLines));
}

function linesOf(command: Command): string[] {
  const name = command.name();
  return (EXAMPLES[name] ?? []).map((args) => `  sluice ${name} ${args}`);
}

function section(lines: readonly string[]): string {
  return ['', 'Examples:', ...lines].join('\n');
}
