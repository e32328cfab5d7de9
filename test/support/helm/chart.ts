/** Renders the chart with the real helm, and returns the manifests. */
import { execFile } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseAllDocuments } from 'yaml';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { requireServer } from '../servers/servers.ts';

export const CHART = fileURLToPath(new URL('../../../helm/sluice', import.meta.url));

let quickCopy: string | undefined;

/**
 * Returns the path of a copy of the chart whose checksums of secrets skip scrypt, which takes more
 * than half of the time of a render. Tests of these checksums use `CHART`.
 */
export function quickChart(): string {
  if (quickCopy !== undefined) return quickCopy;

  quickCopy = join(temporaryFolder('quick-chart'), 'sluice');
  cpSync(CHART, quickCopy, { recursive: true });
  for (const path of ['templates/_credentials.tpl', 'templates/redis.yaml']) {
    writeFileSync(join(quickCopy, path), readChartFile(path).replaceAll('derivePassword', 'print'));
  }
  return quickCopy;
}

/** Any part of a manifest. `at` gets a nested value. */
export type Json =
  null | string | number | boolean | readonly Json[] | { readonly [key: string]: Json };

export interface Manifest {
  readonly [key: string]: Json;
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { readonly [key: string]: Json; readonly name: string };
}

export interface Rendered {
  readonly manifests: readonly Manifest[];
  /** The manifest of a kind whose name ends with this. Throws if there is none. */
  one(kind: string, nameEnd?: string): Manifest;
  has(kind: string, nameEnd?: string): boolean;
}

export interface RenderOptions {
  /** Values, and value files that are applied before them. */
  readonly values?: object;
  readonly files?: readonly string[];
  /** By default, {@link quickChart}. */
  readonly chart?: string;
  /** Names of the release and its namespace. */
  readonly release?: string;
  readonly namespace?: string;
}

interface Run {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs helm without the user's own settings. Kills it after 60 s. */
export async function helm(args: readonly string[]): Promise<Run> {
  const home = fileURLToPath(new URL('../../../.cache/helm-home', import.meta.url));
  const env = {
    PATH: process.env['PATH'],
    // Helm ends before it needs much memory.
    GOGC: 'off',
    HOME: home,
    HELM_CACHE_HOME: home,
    HELM_CONFIG_HOME: home,
    HELM_DATA_HOME: home,
  };
  const program = requireServer('helm');
  return new Promise((resolve) => {
    execFile(
      program,
      args,
      { env, timeout: 60_000, maxBuffer: 64 * 1024 ** 2 },
      (error, stdout, stderr) =>
        resolve({ code: error === null ? 0 : Number(error.code ?? -1), stdout, stderr }),
    );
  });
}

/**
 * The objects that `helm install` would create, by default for release `rel` in namespace `shop`.
 * Rejects with helm's error message.
 */
export async function render(options: RenderOptions = {}): Promise<Rendered> {
  const { code, stdout, stderr } = await tryRender(options);
  if (code !== 0) throw new Error(stderr);
  // Kubernetes reads YAML 1.1, where y, on and no are booleans.
  const documents = parseAllDocuments(stdout, { version: '1.1' });
  if (!Array.isArray(documents)) throw new Error('helm rendered nothing');
  const everything = documents.map((document): unknown => {
    if (document.errors[0] !== undefined) throw document.errors[0];
    return document.toJS();
  });
  const manifests = everything.filter(
    (value): value is Manifest => value !== null && typeof value === 'object',
  );
  const find = (kind: string, end: string): Manifest | undefined =>
    manifests.find((each) => each.kind === kind && each.metadata.name.endsWith(end));
  return {
    manifests,
    has: (kind, end = '') => find(kind, end) !== undefined,
    one: (kind, end = '') => {
      const found = find(kind, end);
      if (found === undefined) throw new Error(`there is no ${kind} …${end}`);
      return found;
    },
  };
}

/** Like {@link render}, but returns helm's output if it fails. */
export async function tryRender(options: RenderOptions): Promise<Run> {
  const {
    values = {},
    files = [],
    chart = quickChart(),
    release = 'rel',
    namespace = 'shop',
  } = options;
  const dir = temporaryFolder('values');
  try {
    const own = join(dir, 'values.json');
    writeFileSync(own, JSON.stringify(values));
    return await helm([
      'template',
      release,
      chart,
      '-n',
      namespace,
      ...[...files, own].flatMap((file) => ['-f', file]),
    ]);
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

/** The `ci/*-values.yaml` of the chart, by the part before `-values`. */
export function ciFiles(): ReadonlyMap<string, string> {
  const names = readdirSync(join(CHART, 'ci')).filter((name) => name.endsWith('-values.yaml'));
  return new Map(
    names.map((name) => [name.slice(0, -'-values.yaml'.length), join(CHART, 'ci', name)]),
  );
}

/** The value at a path of keys and positions; undefined if it does not exist. */
export function at(value: unknown, ...path: readonly (string | number)[]): unknown {
  let current = value;
  for (const step of path) {
    if (current === null || typeof current !== 'object') return undefined;
    current = (current as Record<string | number, unknown>)[step];
  }
  return current;
}

export const list = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

/** The container of Sluice. */
export function container(rendered: Rendered): unknown {
  const kind = rendered.has('StatefulSet') ? 'StatefulSet' : 'Deployment';
  return at(rendered.one(kind, '-sluice'), 'spec', 'template', 'spec', 'containers', 0);
}

/** The configuration file of the instances. */
export function renderedConfig(rendered: Rendered): string {
  const texts = rendered.manifests.map((each) => at(each, 'data', 'sluice.yaml'));
  return String(texts.find((text) => text !== undefined));
}

/** A minimal valid configuration, merged with `more`. */
export function config(more: object = {}): object {
  return {
    upstreams: { orders: { servers: ['http://orders.shop.svc:3000'] } },
    routes: [{ upstream: 'orders', limits: ['per-client'] }],
    limits: { 'per-client': { key: 'ip', rate: '100/1m' } },
    ...more,
  };
}

export function readChartFile(path: string): string {
  return readFileSync(join(CHART, path), 'utf8');
}
