#!/usr/bin/env node
/** The command line: parses flags, runs the command, and ends the process with its exit code. */
import { basename } from 'node:path';
import type { Command } from 'commander';
import { Option } from 'commander';
import manifest from '../package.json' with { type: 'json' };
import type { BlockFlags } from './cli/block.ts';
import type { CheckFlags } from './cli/check.ts';
import type { ExplainFlags } from './cli/explain.ts';
import type { HealthcheckFlags } from './cli/healthcheck.ts';
import { createProgram, runProgram } from './cli/program.ts';
import type { ReplayFlags } from './cli/replay.ts';
import type { RunFlags } from './cli/run.ts';
import type { TopFlags } from './cli/top.ts';
import { restartWithSmallSemiSpace } from './runtime/semi-space.ts';

const { version } = manifest;

/** Whether the program was started as `/bin/ratelimit`, like envoyproxy/ratelimit. */
const isRateLimit = basename(process.argv[1] ?? '') === 'ratelimit';

/** Adds a value of a repeatable flag to its earlier values. */
function collect(value: string, previous: readonly string[]): readonly string[] {
  return [...previous, value];
}

/** Imports each command when it runs, because loading the proxy takes longer than most commands. */
function commandLine(): Command {
  const program = createProgram('sluice')
    .description('Rate-limiting HTTP reverse proxy. All instances enforce the same limits.')
    .version(`sluice ${version}`, '-V, --version', 'print the version');

  addRun(program);
  addCheck(program);
  addExplain(program);
  addSchema(program);
  addHealthcheck(program);
  addTop(program);
  addBlock(program);
  addReplay(program);
  addSuggest(program);
  return program;
}

function addRun(program: Command): void {
  program
    .command('run [file]', { isDefault: true })
    .description(
      'run Sluice with a configuration file (default: sluice.yaml, or a demo if it does not exist)',
    )
    .option('-c, --config <file>', 'configuration file, same as the argument')
    .option('-u, --upstream <url>', 'service to protect, such as http://localhost:3000')
    .option('-l, --limit <rate>', 'rate, such as 100/1m')
    .option('-k, --key <part>', 'key of the limit: ip, route, global, … (default: ip)')
    .option('--show-key <source>', 'source in --key to show unhashed, such as header:x-tenant')
    .option(
      '-r, --redis <url>',
      'Redis, to share the limit with other instances (also: SLUICE_REDIS_URL)',
    )
    .option(
      '--peers <list>',
      'instances that share the limit, this one first (host:port,…), or a DNS name of all',
    )
    .option('--trusted-proxies <list>', 'addresses of load balancers, such as 10.0.0.5,10.1.0.0/16')
    .option(
      '--envoy-config <directory>',
      'limits of envoyproxy/ratelimit, to serve as its replacement',
    )
    .option(
      '--rls-listen <address>',
      'address for Envoy’s rate limit requests (default: 127.0.0.1:8081)',
    )
    .option('--listen <address>', 'address for clients; overrides listen (default: 127.0.0.1:8080)')
    .option(
      '--tls-cert <file>',
      'accept HTTPS with this certificate (PEM, with its intermediate certificates)',
    )
    .option('--tls-key <file>', 'private key of the certificate (PEM)')
    .option(
      '--admin <address>',
      'address for metrics and the admin API; overrides admin.listen (default: 127.0.0.1:9090)',
    )
    .option(
      '--access-log <fraction>',
      'fraction of allowed requests in the access log, or off (default: 1)',
    )
    .addOption(
      new Option('--log-level <level>', 'minimum severity; overrides log.level').choices([
        'debug',
        'info',
        'warn',
        'error',
        'silent',
      ]),
    )
    .action(async (file: string | undefined, flags: RunFlags) => {
      const { runCommand } = await import('./cli/run.ts');
      exit(await runCommand(file, isRateLimit ? { ratelimit: true } : flags, version));
    });
}

function addCheck(program: Command): void {
  program
    .command('check [file]')
    .description('validate a configuration file (default: sluice.yaml)')
    .option('-c, --config <file>', 'configuration file, same as the argument')
    .option('--strict', 'exit with code 1 if there are warnings')
    .action(async (file: string | undefined, flags: CheckFlags) => {
      const { checkCommand } = await import('./cli/check.ts');
      exit(await checkCommand(file, flags));
    });
}

function addExplain(program: Command): void {
  program
    .command('explain <url>')
    .description('show the route, limits and keys of a request')
    .requiredOption('-c, --config <file>', 'configuration file')
    .option('-X, --request <method>', 'method', 'GET')
    .option('-H, --header <line>', "header, such as 'name: value'; repeatable", collect, [])
    .option('--client-ip <address>', 'address of the client', '127.0.0.1')
    .option('--json', 'print JSON')
    .action(async (url: string, flags: ExplainFlags) => {
      const { explainCommand } = await import('./cli/explain.ts');
      exit(await explainCommand(url, flags));
    });
}

function addSchema(program: Command): void {
  program
    .command('schema')
    .description('print the JSON Schema of the configuration')
    .action(async () => {
      const { schemaCommand } = await import('./cli/schema.ts');
      exit(await schemaCommand());
    });
}

function addHealthcheck(program: Command): void {
  program
    .command('healthcheck')
    .description('check whether a running instance accepts requests; exit code 1 if not')
    .addOption(
      new Option(
        '--admin <address>',
        'address of its admin listener (default: 127.0.0.1:9090)',
      ).conflicts('config'),
    )
    .option('-c, --config <file>', 'configuration file with this address')
    .action(async (flags: HealthcheckFlags) => {
      const { healthcheckCommand } = await import('./cli/healthcheck.ts');
      exit(await healthcheckCommand(flags));
    });
}

function addTop(program: Command): void {
  program
    .command('top')
    .description(
      'show the busiest and most throttled keys of a running instance (token: SLUICE_ADMIN_TOKEN)',
    )
    .option('--admin <address>', 'address of its admin listener (default: 127.0.0.1:9090)')
    .option('--limit <name>', 'only this limit')
    .option('--crowd', 'show distinct addresses, networks and user agents instead of keys')
    .option('--fleet', 'sum over all instances')
    .option('--once', 'print once and exit')
    .option('--json', 'print JSON, one line for each limit')
    .option('--interval <duration>', 'refresh interval', '2s')
    .action(async (flags: TopFlags) => {
      const { topCommand } = await import('./cli/top.ts');
      exit(await topCommand(flags));
    });
}

function addBlock(program: Command): void {
  program
    .command('block <client>')
    .description('block a client on all routes (token: SLUICE_ADMIN_TOKEN)')
    .option('--admin <address>', 'address of the admin listener (default: 127.0.0.1:9090)')
    .option('--for <duration>', 'such as 1h')
    .option('--reason <text>', 'for other operators')
    .action(async (client: string, flags: BlockFlags) => {
      const { blockCommand } = await import('./cli/block.ts');
      exit(await blockCommand('PUT', client, flags));
    });

  program
    .command('unblock <client>')
    .description('unblock a client on all routes (token: SLUICE_ADMIN_TOKEN)')
    .option('--admin <address>', 'address of the admin listener (default: 127.0.0.1:9090)')
    .action(async (client: string, flags: BlockFlags) => {
      const { blockCommand } = await import('./cli/block.ts');
      exit(await blockCommand('DELETE', client, flags));
    });
}

const PATTERN_HELP =
  'for other logs than those of nginx, Apache, Caddy, Traefik, HAProxy, Envoy and AWS: ' +
  'a regular expression with named groups, such as time, client, method and path';

function addReplay(program: Command): void {
  program
    .command('replay')
    .description('show which requests of an access log a limit or a configuration would throttle')
    .argument('[logs...]', 'access logs, oldest first (optionally gzip; -: standard input)')
    .option('-l, --limit <rate>', 'rate for each client address, such as 100/1m')
    .option('-c, --config <file>', 'configuration file, instead of --limit')
    .option('--against <file>', 'second configuration, for comparison')
    .option('--log <file>', 'access log, same as an argument; repeatable', collect, [])
    .option('--pattern <regex>', PATTERN_HELP)
    .option('--hosts <number>', 'compare with this number of instances without shared counters')
    .option(
      '--spread <how>',
      'with --hosts, distribute requests or clients over the instances',
      'requests',
    )
    .option('--host <name>', 'host of the requests, if the log does not contain it')
    .option('--seed <number>', 'seed for the distribution over instances', '1')
    .option('--json', 'print JSON')
    .action(async (logs: readonly string[], flags: ReplayFlags) => {
      const { replayCommand } = await import('./cli/replay.ts');
      exit(
        await replayCommand({
          ...flags,
          log: [...flags.log, ...logs],
        }),
      );
    });
}

function addSuggest(program: Command): void {
  program
    .command('suggest <logs...>')
    .description(
      'propose a limit for each client address, from access logs (formats: as for replay)',
    )
    .option('--trusted-proxies <list>', 'addresses of load balancers, such as 10.0.0.5,10.1.0.0/16')
    .option('--pattern <regex>', PATTERN_HELP)
    .action(
      async (logs: readonly string[], flags: { trustedProxies?: string; pattern?: string }) => {
        const { suggestCommand } = await import('./cli/suggest.ts');
        exit(await suggestCommand(logs, flags.trustedProxies, flags.pattern));
      },
    );
}

function exit(code: number): never {
  process.exit(code);
}

/** Whether the arguments choose `run`, which is the default command, and not only its help. */
function startsGateway(args: readonly string[]): boolean {
  const [first = 'run'] = args;
  const onlyPrints = args.some((word) => ['-h', '--help', '-V', '--version'].includes(word));
  return (first === 'run' || first.startsWith('-')) && !onlyPrints;
}

if (startsGateway(process.argv.slice(2))) restartWithSmallSemiSpace();
void runProgram(commandLine(), exit);
