/** A signal that arrives while Sluice is loading, as the first process of a container. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { describe, it } from 'node:test';
import { FROM_SOURCES } from '../../support/instances/gateway-process.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

/** With these options, `unshare` gives its command the process ID 1. */
const AS_FIRST_PROCESS = ['--pid', '--fork', '--kill-child'];
const hasNamespaces = spawnSync('unshare', [...AS_FIRST_PROCESS, 'true']).status === 0;

/** Runs Sluice until it exits, with a module that is loaded first. Returns the exit code. */
function exitCodeWith(preload: string): number | null {
  const args = ['run', '--listen', '127.0.0.1:0', '--admin', '127.0.0.1:0'];
  const { status } = spawnSync('unshare', [...AS_FIRST_PROCESS, ...FROM_SOURCES, ...args], {
    env: {
      ...process.env,
      NODE_OPTIONS: `--import="data:text/javascript,${encodeURIComponent(preload)}"`,
      SLUICE_WARM_UP: 'off',
    },
    timeout: PATIENCE_MS,
    killSignal: 'SIGKILL',
  });
  return status;
}

describe('with the process ID 1', { skip: !hasNamespaces && 'needs PID namespaces' }, () => {
  it('SIGTERM stops Sluice while it loads the gateway', () => {
    const code = exitCodeWith(`
      process.getBuiltinModule('node:module').registerHooks({
        load(url, context, load) {
          if (url.endsWith('/cli/run/run.ts')) process.kill(process.pid, 'SIGTERM');
          return load(url, context);
        },
      });`);
    // If Node.js delivers the signal only after the loading, Sluice starts and stops gracefully.
    assert.ok(code === 143 || code === 0, `the exit code is ${code}`);
  });

  it('SIGTERM still begins a graceful shutdown after the start', () => {
    const code = exitCodeWith(`
      const write = process.stderr.write.bind(process.stderr);
      process.stderr.write = (line) => {
        if (line.includes('listening on')) process.kill(process.pid, 'SIGTERM');
        return write(line);
      };`);
    assert.equal(code, 0);
  });
});
