/** Tests the chart and its guides with real pods. */
import { parseArgs } from 'node:util';
import manifest from '../../package.json' with { type: 'json' };
import { DURATION_HINT, parseDuration } from '../../src/base/units.ts';
import { CASES } from './cases.ts';
import { diagnose } from './diagnose.ts';
import { findGateway, GATEWAY_NAME } from './gateway.ts';
import { messageOf, print } from './output.ts';
import type { Image } from './release.ts';
import { Release } from './release.ts';
import { Sandbox } from './sandbox.ts';
import type { SoakOptions } from './soak/soak.ts';
import { Soak } from './soak/soak.ts';
import { MIN_RATE } from './soak/traffic.ts';

const DEFAULT_RATE = 200;
const DEFAULT_IMAGE = `sluice:${manifest.version}`;

const USAGE = `Usage: npx node tools/cluster-test/main.ts --context NAME [--image REPOSITORY:TAG]
         [--soak DURATION [--rate REQUESTS_PER_SECOND] [--one-worker]]

Installs the chart into a new namespace of the cluster NAME, and deletes that namespace afterwards.
The current context is never the default: "kubectl config get-contexts" lists the names.
It needs kubectl, Helm 4, curl, the free local ports 8080 and 9088, and the image (${DEFAULT_IMAGE}) in
the cluster. If the cluster has no default storage class, the test creates six PersistentVolumes,
which are deleted with the namespace.

If the cluster has the guide's Gateway, ${GATEWAY_NAME}, the test attaches routes with a random
host name to it. The listener, the proxy pods and the pod network must match recommended-values.yaml,
and this machine must reach the Gateway without NAT. Without that Gateway, its cases are skipped.

With --soak, such as "--soak 1h", it runs the recommended setup under steady traffic (${DEFAULT_RATE} requests
per second by default) through rollouts and failovers, instead of the short cases. It prints a
report, keeps its logs in build/, and exits with 1 if a guarantee is broken. The events take about
ten minutes, even if the duration is shorter. It also needs the program prometheus, which runs on
this machine, so this machine must be able to reach the IP addresses of the pods.

The rollouts of a soak test switch between one and two workers per pod. On a small cluster, pass
--one-worker, which keeps the chart's default of one worker throughout.`;

interface Setup {
  readonly sandbox: Sandbox;
  readonly image: Image;
  readonly soak: SoakOptions | undefined;
}

function parseSoakOptions(
  duration: string,
  keepsOneWorker: boolean,
  rate = `${DEFAULT_RATE}`,
): SoakOptions {
  const durationMs = parseDuration(duration);
  if (!durationMs) throw new Error(`--soak ${duration} is invalid: ${DURATION_HINT}.`);
  if (!/^\d+$/.test(rate) || Number(rate) < MIN_RATE) {
    throw new Error(`--rate ${rate} is invalid: use a whole number of at least ${MIN_RATE}.`);
  }
  return { durationMs, perSecond: Number(rate), keepsOneWorker };
}

function exitWithUsage(error: unknown): never {
  process.stderr.write(`${messageOf(error)}\n\n${USAGE}\n`);
  process.exit(2);
}

/** Reads the command line and creates the namespace. Exits with 2 if either fails. */
function prepare(): Setup {
  try {
    const { values } = parseArgs({
      options: {
        help: { type: 'boolean', short: 'h' },
        context: { type: 'string' },
        image: { type: 'string', default: DEFAULT_IMAGE },
        soak: { type: 'string' },
        rate: { type: 'string' },
        'one-worker': { type: 'boolean', default: false },
      },
    });
    if (values.help) {
      print(USAGE);
      process.exit(0);
    }

    const [, repository, tag] = /^(.+):([^:/]+)$/.exec(values.image) ?? [];
    if (!values.context) throw new Error('--context is missing.');
    if (!repository || !tag) throw new Error(`--image ${values.image} has no tag.`);
    if (values.rate && !values.soak) throw new Error('--rate needs --soak.');
    if (values['one-worker'] && !values.soak) throw new Error('--one-worker needs --soak.');
    const soak =
      values.soak === undefined
        ? undefined
        : parseSoakOptions(values.soak, values['one-worker'], values.rate);
    return { sandbox: new Sandbox(values.context), image: { repository, tag }, soak };
  } catch (error) {
    exitWithUsage(error);
  }
}

/** Runs the cases until one fails, and returns whether none has failed. */
async function runCases(release: Release): Promise<boolean> {
  let skipped = 0;
  for (const { name, expected, needsGateway, run } of CASES) {
    if (needsGateway && !release.gateway) {
      print(`\n${name}\n  skipped: the cluster has no Gateway ${GATEWAY_NAME}`);
      skipped++;
      continue;
    }

    print(`\n${name}\n  expected: ${expected}`);
    try {
      print(`  observed: ${await run(release)} (at ${Math.round(process.uptime())} s)`);
    } catch (error) {
      print(`  FAILED: ${messageOf(error)}\n\n${await diagnose(release.sandbox)}`);
      return false;
    }
  }
  print(`\n${CASES.length - skipped} cases passed, and ${skipped} were skipped.`);
  return true;
}

const { sandbox, image, soak } = prepare();
process.on('exit', () => sandbox.remove());
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
print(`namespace ${sandbox.namespace}`);

// The soak test sends its requests to the Service.
const gateway = soak ? undefined : await findGateway(sandbox).catch(exitWithUsage);
const release = new Release(sandbox, image, gateway);
const hasPassed = await (soak ? new Soak(release, soak).run() : runCases(release));
process.exit(hasPassed ? 0 : 1);
