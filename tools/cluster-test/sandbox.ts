/**
 * A throwaway namespace, and a folder in which commands run as the guides print them. Commands get
 * a kubeconfig with only the chosen context and this namespace, so they need no flags for either.
 */
import { execFile, execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

export const ROOT = join(import.meta.dirname, '../..');

export class Sandbox {
  readonly namespace = `sluice-test-${randomBytes(4).toString('hex')}`;
  readonly #folder: string;
  readonly #env: NodeJS.ProcessEnv;

  /** Creates the namespace. Throws if the context is unknown or its cluster refuses. */
  constructor(context: string) {
    const kubectl = (...args: string[]): string =>
      execFileSync('kubectl', ['--context', context, ...args], { encoding: 'utf8', stdio: 'pipe' });
    const config = JSON.parse(kubectl('config', 'view', '--minify', '--flatten', '-o', 'json'));
    config.contexts[0].context.namespace = this.namespace;
    kubectl('create', 'namespace', this.namespace);

    this.#folder = mkdtempSync(join(tmpdir(), 'sluice-cluster-test-'));
    symlinkSync(join(ROOT, 'helm'), join(this.#folder, 'helm'));
    this.write('kubeconfig', config);

    // Variables such as HELM_KUBEAPISERVER would take precedence over the kubeconfig.
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('HELM_'));
    this.#env = { ...Object.fromEntries(inherited), KUBECONFIG: join(this.#folder, 'kubeconfig') };
  }

  /** Writes a file as JSON, which is valid YAML. */
  write(name: string, content: object): void {
    writeFileSync(join(this.#folder, name), JSON.stringify(content), { mode: 0o600 });
  }

  /**
   * Runs a shell script with `args` as `$1` and so on, and returns its output. Its standard input
   * stays open until `until` settles. Rejects with the output if a command fails.
   */
  async run(script: string, args: string[] = [], until?: Promise<unknown>): Promise<string> {
    const options = { cwd: this.#folder, env: this.#env };
    const running = promisify(execFile)('bash', ['-ec', script, 'bash', ...args], options);
    const closeInput = (): void => void running.child.stdin?.end();
    Promise.resolve(until).then(closeInput, closeInput);

    let output = '';
    for (const stream of [running.child.stdout, running.child.stderr]) {
      stream?.on('data', (chunk) => {
        output += chunk;
      });
    }
    try {
      return (await running).stdout.trim();
    } catch (cause) {
      throw new Error(`${script.trim()}\n${output.trim()}`, { cause });
    }
  }

  /** Deletes the namespace and the folder. It is synchronous, so that it can run on exit. */
  remove(): void {
    try {
      const args = ['delete', 'namespace', this.namespace, '--wait=false'];
      execFileSync('kubectl', args, { env: this.#env });
    } finally {
      rmSync(this.#folder, { recursive: true });
    }
  }
}
