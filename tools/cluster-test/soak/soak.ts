/**
 * Runs the recommended setup under steady traffic, and compares the results with the guarantees.
 *
 * The first two thirds of the duration have rounds of events. The last third is a calm stretch with
 * the same pods, in which a leak would show, and in which Prometheus must count every request.
 */
import { createReadStream, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { sum } from '../../../src/admin/quantiles.ts';
import { formatDuration } from '../../../src/base/units.ts';
import { describeCommit, describeMachine } from '../../bench/machine.ts';
import { diagnose } from '../diagnose.ts';
import { messageOf, print } from '../output.ts';
import type { Release } from '../release.ts';
import { ROOT } from '../sandbox.ts';
import type { Check } from './checks.ts';
import { checkClients, checkCounts, checkPods, checkRecovery } from './checks.ts';
import type { Findings, LoggedRequest } from './findings.ts';
import { findingsOf } from './findings.ts';
import type { Rules } from './fleet.ts';
import { Fleet, WINDOW_MS } from './fleet.ts';
import type { Metrics, Outcomes } from './metrics.ts';
import { readMetrics, readOutcomes } from './metrics.ts';
import { Prometheus, SCRAPE_SECONDS } from './prometheus.ts';
import type { MeasuredPeriod } from './report.ts';
import { formatChecks, formatExamples, formatMemory, formatPeriods } from './report.ts';
import { planClients } from './traffic.ts';

export interface SoakOptions {
  readonly durationMs: number;
  readonly perSecond: number;
  /** Whether pods keep the chart's default of one worker. Otherwise, every other round has two. */
  readonly keepsOneWorker: boolean;
}

const DURATION_PER_ROUND_MS = 20 * 60_000;
const CALM_PART = 1 / 3;

const SENDER = readFileSync(join(import.meta.dirname, 'sender.ts'), 'utf8');
const NODES = `{range .items[*]}{.status.capacity.cpu} cores, {.status.capacity.memory}, \
Kubernetes {.status.nodeInfo.kubeletVersion}; {end}`;
const VERSIONS = `echo "- Nodes: $(kubectl get nodes -o "jsonpath=$1")"
  echo "- Node.js in the pods: $(kubectl exec deploy/sluice -- node --version)"
  echo "- Redis in the pods: $(kubectl exec redis-0 -- redis-server --version)"
  echo "- $(prometheus --version 2>&1 | head -1)"`;

function readCpuTimes(): { idle: number; all: number } {
  const times = cpus().map((cpu) => cpu.times);
  return { idle: sum(times.map(({ idle }) => idle)), all: sum(times.flatMap(Object.values)) };
}

export class Soak {
  readonly #release: Release;
  readonly #options: SoakOptions;
  readonly #folder: string;
  readonly #prometheus: Prometheus;
  readonly #fleet: Fleet;
  readonly #periods: MeasuredPeriod[] = [];
  /** The message of each step that has failed, with the state of the pods at that time. */
  readonly #errors: string[] = [];
  #calm: { readonly startedAt: number; readonly countedBefore: Outcomes } | undefined;

  constructor(release: Release, options: SoakOptions) {
    this.#release = release;
    this.#options = options;
    this.#folder = join(ROOT, 'build', release.sandbox.namespace);
    this.#prometheus = new Prometheus(release.sandbox);
    this.#fleet = new Fleet(release, this.#prometheus);
  }

  /** Prints the report, even if a step fails. Returns whether all steps and checks have passed. */
  async run(): Promise<boolean> {
    const { durationMs, perSecond, keepsOneWorker } = this.#options;
    const workerFlag = keepsOneWorker ? ' --one-worker' : '';
    mkdirSync(this.#folder, { recursive: true });
    print(`The logs, the data of Prometheus and the report go to ${this.#folder}`);
    const setup = [
      `- Run: --soak ${formatDuration(durationMs)} --rate ${perSecond}${workerFlag}`,
      `- Commit: ${describeCommit()}`,
      `- Machine that ran this command: ${describeMachine()}`,
    ];

    await this.#attempt(async () => {
      await this.#release.sandbox.run('command -v prometheus');
      await this.#fleet.install();
      await this.#prometheus.start(this.#folder);
      setup.push(await this.#release.sandbox.run(VERSIONS, [NODES]));
      await this.#withTraffic(() => this.#playEvents());
      await this.#stayCalm();
    });
    const metrics = await this.#attempt(async () => {
      await this.#prometheus.waitForScrape();
      return readMetrics(this.#prometheus, this.#calm?.startedAt ?? Number.POSITIVE_INFINITY);
    });
    const findings = findingsOf(await this.#readRequests(), this.#periods, WINDOW_MS);
    const checks = this.#check(findings, metrics);

    const hasPassed = this.#errors.length === 0 && checks.every(({ holds }) => holds);
    const sections = [
      setup.join('\n'),
      formatPeriods(findings),
      formatExamples(findings),
      formatMemory(metrics?.memory ?? []),
      formatChecks(checks),
      ...this.#errors.map((message) => `A step FAILED, so the run is incomplete: ${message}`),
      hasPassed ? 'The soak test has passed.' : 'The soak test FAILED.',
    ];
    const report = sections.filter(Boolean).join('\n\n');
    print(`\n${report}`);
    writeFileSync(join(this.#folder, 'report.md'), `${report}\n`);
    return hasPassed;
  }

  /** Runs a step. If the step fails, this keeps its error for the report, and does not reject. */
  async #attempt<T>(step: () => Promise<T>): Promise<T | undefined> {
    try {
      return await step();
    } catch (error) {
      const failure = `${messageOf(error)}\n\n${await diagnose(this.#release.sandbox)}`;
      print(`FAILED: ${failure}`);
      this.#errors.push(failure);
      return undefined;
    }
  }

  /** Spreads the events evenly over their part of the duration. A late event delays the next. */
  async #playEvents(): Promise<void> {
    const { durationMs, keepsOneWorker } = this.#options;
    const rounds = Math.max(1, Math.floor(durationMs / DURATION_PER_ROUND_MS));
    const events = Array.from({ length: rounds }, (_, round) => {
      const hasTwoWorkers = !keepsOneWorker && round % 2 === 0;
      return this.#fleet.planRound(hasTwoWorkers ? 2 : 1);
    }).flat();
    const spacingMs = (durationMs * (1 - CALM_PART)) / (events.length + 1);
    const startedAt = Date.now();

    await this.#measure('start', () => sleep(Math.max(spacingMs, WINDOW_MS)));
    for (const [index, { name, run, rules }] of events.entries()) {
      const waitMs = startedAt + (index + 1) * spacingMs - Date.now();
      if (waitMs > 0) await this.#measure('no event', () => sleep(waitMs));
      await this.#measure(name, run, rules);
    }
  }

  /** The traffic pauses before the calm stretch, so that Prometheus has an exact starting count. */
  async #stayCalm(): Promise<void> {
    await this.#prometheus.waitForScrape();
    this.#calm = { startedAt: Date.now(), countedBefore: await readOutcomes(this.#prometheus) };
    const calmMs = this.#options.durationMs * CALM_PART;
    await this.#measure('calm stretch', () => this.#withTraffic(() => sleep(calmMs)));
  }

  /** Sends traffic while `steps` run, and waits for the last response. */
  async #withTraffic(steps: () => Promise<void>): Promise<void> {
    const script = `kubectl exec -i shop -- node --input-type=module-typescript -e "$1" "$2" "$3" \
      >>"$4/requests.jsonl"`;
    const clients = JSON.stringify(planClients(this.#options.perSecond));
    const args = [SENDER, 'http://sluice/', clients, this.#folder];

    const running = steps();
    const sending = this.#release.sandbox.run(script, args, running);
    try {
      await Promise.all([running, sending]);
    } finally {
      await Promise.allSettled([sending]);
    }
  }

  /** Runs `step` as a period of the report. */
  async #measure(name: string, step: () => Promise<void>, rules?: Partial<Rules>): Promise<void> {
    const { sandbox } = this.#release;
    const countFallbacks = () => this.#prometheus.total('sluice_fallback_decisions_total');
    // The clock of the clients can differ from the clock of this machine.
    const startedAt = Number(await sandbox.run(`kubectl exec shop -- node -p 'Date.now()'`));
    const clockAheadMs = startedAt - Date.now();
    const period: MeasuredPeriod = {
      name,
      startedAt,
      clockAheadMs,
      ...this.#fleet.rules,
      ...rules,
    };
    this.#periods.push(period);
    writeFileSync(join(this.#folder, 'periods.json'), JSON.stringify(this.#periods));
    print(`${new Date(startedAt).toISOString()} ${name}`);

    const before = { at: Date.now(), cpu: readCpuTimes(), fallbacks: await countFallbacks() };
    await step();
    const cpu = readCpuTimes();
    period.measured = {
      seconds: (Date.now() - before.at) / 1000,
      idleShare: (cpu.idle - before.cpu.idle) / (cpu.all - before.cpu.all),
      fallbacks: (await countFallbacks()) - before.fallbacks,
    };
    await this.#saveLogs();
  }

  /** Saves the log of each pod, because the next event can delete the pod. */
  async #saveLogs(): Promise<void> {
    const script = `for pod in "\${@:2}"; do
      kubectl logs "$pod" | grep -v '"status":429' >"$1/$pod.log" || true
    done
    kubectl logs -l app=redis --prefix --tail -1 >"$1/redis-${this.#periods.length}.log" || true`;
    await this.#release.sandbox.run(script, [this.#folder, ...(await this.#release.pods())]);
  }

  /** Reads the clients' log line by line, because it can be larger than the longest string. */
  async #readRequests(): Promise<LoggedRequest[]> {
    const path = join(this.#folder, 'requests.jsonl');
    const requests: LoggedRequest[] = [];
    if (!existsSync(path)) return requests;

    await this.#attempt(async () => {
      const lines = createInterface({ input: createReadStream(path) });
      for await (const line of lines) requests.push(JSON.parse(line));
    });
    return requests;
  }

  #check(findings: readonly Findings<MeasuredPeriod>[], metrics: Metrics | undefined): Check[] {
    const { perSecond } = this.#options;
    const seconds = sum(this.#periods.map(({ measured }) => measured?.seconds ?? 0));
    const checks = checkClients(findings, seconds * perSecond);
    if (metrics === undefined) return checks;

    const { counted, endedPods, fallbacks } = metrics;
    checks.push(checkRecovery(findings, fallbacks));
    // At worst, all traffic went to the pod that ended.
    const mayMiss = endedPods * SCRAPE_SECONDS * perSecond;
    checks.push(checkCounts('whole run', counted, findings, mayMiss));
    if (this.#calm) {
      const { allowed, denied } = this.#calm.countedBefore;
      const inCalm = { allowed: counted.allowed - allowed, denied: counted.denied - denied };
      checks.push(checkCounts('calm stretch', inCalm, findings.slice(-1), 0));
    }
    return [...checks, ...checkPods(metrics)];
  }
}
