/**
 * What each command loads. Starting takes about as long as loading, so what a command does not use
 * must stay unloaded.
 */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import {
  FROM_SOURCES,
  runSluice,
  startAsChildProcess,
} from '../support/instances/gateway-process.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

const dir = temporaryFolder('startup');

/**
 * Writes the packages that a process has loaded to the file `LOADED` when it exits; `fetch` is the
 * one built into Node.
 */
const preload = join(dir, 'preload.mjs');
writeFileSync(
  preload,
  `import { writeFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
const loaded = new Set();
registerHooks({
  load(url, context, next) {
    const name = /.*[/]node_modules[/]((?:@[^/]+[/])?[^/]+)/.exec(url)?.[1];
    if (name !== undefined) loaded.add(name);
    return next(url, context);
  },
});
process.on('exit', () => {
  const undici = 'NativeModule internal/deps/undici/undici';
  if (process.moduleLoadList.includes(undici)) loaded.add('fetch');
  writeFileSync(process.env.LOADED, JSON.stringify([...loaded]));
});`,
);

async function loadedBy(
  name: string,
  run: (env: Record<string, string>) => Promise<unknown>,
): Promise<Set<string>> {
  const file = join(dir, name);
  await run({ NODE_OPTIONS: `--import ${preload}`, LOADED: file });
  return new Set(JSON.parse(readFileSync(file, 'utf8')) as string[]);
}

function assertAbsent(loaded: ReadonlySet<string>, names: readonly string[]): void {
  assert.ok(loaded.has('commander'), 'the list of loaded packages is empty');
  assert.deepEqual(
    names.filter((name) => loaded.has(name)),
    [],
  );
}

describe('loaded packages', { concurrency: 2 }, () => {
  it('an instance without Redis, tracing and Envoy loads none of their libraries', async () => {
    const args = [
      '--upstream',
      'http://127.0.0.1:1',
      '--limit',
      '9/1m',
      '--listen',
      '127.0.0.1:0',
      '--admin',
      '[::1]:0',
    ];
    const loaded = await loadedBy('run', async (env) => {
      const gateway = await startAsChildProcess({ args, env, program: FROM_SOURCES });
      assert.equal(await gateway.stop(), 0);
    });
    assertAbsent(loaded, [
      'ioredis',
      '@bufbuild/protobuf',
      '@opentelemetry/exporter-trace-otlp-proto',
      // Part of the compiler of fast-json-stringify, which Fastify would load.
      'json-schema-ref-resolver',
      'fetch',
      'encoding-sniffer',
    ]);
  });

  it('a command that starts no instance loads none of its libraries', async () => {
    const file = join(dir, 'sluice.yaml');
    writeFileSync(
      file,
      'upstreams: { app: { servers: ["http://127.0.0.1:1"] } }\nroutes: [{ upstream: app }]\n',
    );
    const loaded = await loadedBy('check', (env) =>
      runSluice(['check', file], { env, program: FROM_SOURCES }),
    );
    assertAbsent(loaded, [
      'fastify',
      'pino',
      'ioredis',
      '@prometheus-io/client',
      'fetch',
      'encoding-sniffer',
    ]);
  });
});
