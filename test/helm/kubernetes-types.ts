/**
 * Checks manifests strictly against the types of Kubernetes and the Prometheus operator. The
 * validators of these packages ignore unknown fields, so manifests are also written as literals of
 * the packages' types, where the compiler reports such fields.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Manifest } from '../support/helm/chart.ts';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));

/** The module with the type of a manifest. */
function moduleOf({ apiVersion, kind }: Manifest): string {
  if (apiVersion.startsWith('monitoring.coreos.com/')) {
    return `@kubernetes-models/prometheus-operator/${apiVersion}/${kind}`;
  }
  return `kubernetes-models/${apiVersion}/${kind}`;
}

/**
 * The errors of each manifest, in order, as lines that name the field. All are compiled together,
 * which takes some seconds for any number of them.
 */
export function typeErrors(manifests: readonly Manifest[]): readonly (readonly string[])[] {
  // Inside the repository, so that the packages can be resolved.
  const dir = mkdtempSync(join(ROOT, 'node_modules/.sluice-manifests-'));
  try {
    const kinds = new Map(manifests.map((each) => [moduleOf(each), each.kind]));
    const names = new Map([...kinds.keys()].map((module, i) => [module, `T${i}`]));
    const lines = [...kinds].map(
      ([module, kind]) => `import type { I${kind} as ${names.get(module)} } from '${module}';`,
    );
    const starts = manifests.map((each, i) => {
      const start = lines.length;
      const literal = JSON.stringify(each, undefined, 1).split('\n');
      lines.push(`export const m${i}: ${names.get(moduleOf(each))} =`, ...literal, ';');
      return start;
    });
    writeFileSync(join(dir, 'manifests.ts'), `${lines.join('\n')}\n`);
    const options = [
      '--noEmit',
      '--strict',
      '--skipLibCheck',
      '--module',
      'nodenext',
      '--target',
      'es2024',
      '--pretty',
      'false',
    ];
    const run = spawnSync(
      join(ROOT, 'node_modules/.bin/tsc'),
      [...options, '--ignoreConfig', join(dir, 'manifests.ts')],
      { encoding: 'utf8', cwd: dir },
    );
    const said = `${run.stdout}${run.stderr}`.split('\n').filter((line) => line !== '');
    if (run.status !== 0 && said.length === 0) throw new Error(`tsc ended with ${run.status}`);
    const errors: string[][] = manifests.map(() => []);
    for (const line of said) {
      const where = /manifests\.ts\((\d+),\d+\): error \w+: (.*)$/.exec(line);
      if (where === null) {
        // Continues the previous message.
        if (line.startsWith(' ')) continue;
        throw new Error(`tsc: ${line}`);
      }
      const index = starts.findLastIndex((start) => start < Number(where[1]));
      if (index < 0) throw new Error(`tsc: ${line}`);
      errors[index]?.push(`${where[2]} (${lines[Number(where[1]) - 1]?.trim()})`);
    }
    return errors;
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

/**
 * Throws the errors of the packages' own validators: values and formats, which types do not
 * express.
 */
export async function validate(manifest: Manifest): Promise<void> {
  const module = (await import(moduleOf(manifest))) as Record<
    string,
    new (
      data: Manifest,
    ) => { validate(): void }
  >;
  const Model = module[manifest.kind];
  if (Model === undefined) throw new Error(`${moduleOf(manifest)} has no ${manifest.kind}`);
  new Model(manifest).validate();
}
