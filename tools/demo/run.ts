/** `npm run demo`: starts a shop behind three instances, tells its story, and stops everything. */
import { argv, stderr, stdout } from 'node:process';
import { installServers } from '../../test/support/servers/install-servers.ts';
import { installHint, missingServers } from '../../test/support/servers/servers.ts';
import { messageOf } from './failures.ts';
import type { Grafana } from './grafana.ts';
import { startGrafana } from './grafana.ts';
import type { DemoOptions } from './options.ts';
import { readOptions, USAGE } from './options.ts';
import { checkPanels } from './panels.ts';
import type { Ports } from './ports.ts';
import { firstPortInUse } from './ports.ts';
import { addressLines } from './report.ts';
import { Screen } from './screen.ts';
import type { Stack } from './stack.ts';
import { SERVERS, startStack } from './stack.ts';
import { Story } from './story.ts';
import { Traffic } from './traffic.ts';

const EXIT = { success: 0, failure: 1, usage: 2 } as const;
const WATCH_NPM_EVERY_MS = 500;

async function main(): Promise<number> {
  let options: DemoOptions | 'help';
  try {
    options = readOptions(argv.slice(2));
  } catch (error) {
    printError(`${messageOf(error)} (try npm run demo -- --help)`);
    return EXIT.usage;
  }
  if (options === 'help') {
    stdout.write(`${USAGE}\n`);
    return EXIT.success;
  }

  installServers(SERVERS);
  const obstacle = await findObstacle(options);
  if (obstacle !== undefined) {
    printError(obstacle);
    return EXIT.failure;
  }

  const stop = stopSignal();
  try {
    return await runDemo(options, stop);
  } catch (error) {
    // Ctrl-C also reaches the servers, so their failures are part of the shutdown.
    if (stop.aborted) return EXIT.success;
    printError(messageOf(error));
    return EXIT.failure;
  }
}

/** Returns why the demo cannot run with these options, if there is a reason. */
async function findObstacle({ check, ports }: DemoOptions): Promise<string | undefined> {
  const missing = missingServers(['redis-server', 'prometheus']);
  if (check && missing.length > 0) return installHint(missing);

  const port = await firstPortInUse(ports);
  if (port !== undefined) return `port ${port} is in use; omit the flag to use a free port`;
  return undefined;
}

/** Aborts on a signal, when the reader of the output exits, and when npm has been killed. */
function stopSignal(): AbortSignal {
  const controller = new AbortController();
  const stop = (): void => controller.abort();

  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, stop);
  stdout.on('error', stop);

  // npm cannot forward SIGKILL, but this process then gets another parent.
  if (process.env['npm_lifecycle_event'] === 'demo') {
    const npm = process.ppid;
    setInterval(() => {
      if (process.ppid !== npm) stop();
    }, WATCH_NPM_EVERY_MS);
  }
  return controller.signal;
}

async function runDemo(options: DemoOptions, stop: AbortSignal): Promise<number> {
  const screen = new Screen(stdout);
  screen.print('Starting a shop behind three instances of Sluice. Ctrl-C stops everything.', '');

  await using stack = await startStack(options, stop);
  stop.throwIfAborted();
  await using grafana = await startGrafanaIfPossible(stack, options.ports);
  stop.throwIfAborted();
  screen.print(...addressLines(stack, grafana));

  await using traffic = new Traffic(stack, options.perSecond, stop);
  if (options.check && stack.prometheus !== undefined) {
    const checked = checkPanels(stack.prometheus, (line) => screen.print(line));
    const hasPassed = await Promise.race([checked, traffic.attackForever()]);
    return hasPassed ? EXIT.success : EXIT.failure;
  }

  return await new Story(stack, traffic, screen, stop).tell();
}

/** Without Grafana, the rest of the demo is still useful. */
async function startGrafanaIfPossible(stack: Stack, ports: Ports): Promise<Grafana | undefined> {
  if (stack.prometheus === undefined) return undefined;
  try {
    return await startGrafana(stack.prometheus.url, ports);
  } catch (error) {
    printError(messageOf(error));
    return undefined;
  }
}

function printError(message: string): void {
  stderr.write(`demo: ${message}\n`);
}

// Timers and requests to stopped servers may still be pending.
process.exit(await main());
