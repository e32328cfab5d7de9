/**
 * Moves a test with the tag `@ownNetwork` into a network namespace of its own. When the machine
 * gets or loses an address, Chromium fails the requests of all pages with `ERR_NETWORK_CHANGED`, so
 * a test that adds a bridge must not share its network with the tests that run beside it.
 */
import { readFileSync } from 'node:fs';
import { findServer } from '../../test/support/servers/servers.ts';

const OWN_NETWORK = ' * @ownNetwork ';

/** The process has this variable once it has moved. */
const HAS_MOVED = 'SLUICE_TEST_HAS_OWN_NETWORK';

/**
 * Starts this process again in a new namespace, if its file asks for that. Without the privilege to
 * create one, the file skips its tests.
 */
export async function enterOwnNetwork(file: string): Promise<void> {
  if (HAS_MOVED in process.env || !readFileSync(file, 'utf8').includes(OWN_NETWORK)) return;

  const { noNetwork } = await import('../../test/support/machine/network.ts');
  const ip = findServer('ip');
  if (noNetwork !== undefined || ip === undefined) return;

  const node = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const withLoopback = ['sh', '-c', '"$0" link set lo up && exec "$@"', ip];
  const command = ['env', 'unshare', '--net', ...withLoopback, ...node];
  process.execve?.('/usr/bin/env', command, { ...process.env, [HAS_MOVED]: 'true' });
}
