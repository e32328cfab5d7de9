/**
 * Follows the Kubernetes pages of the main path, and compares the output of each check with its
 * page. Each function continues where the one before has ended.
 */
import type { Values } from '../../test/support/docs/main-path.ts';
import { VALUES } from '../../test/support/docs/main-path.ts';
import type { Guide } from './guide.ts';
import { DEPLOY, MONITOR, REDIS, ROLL_OUT } from './guide.ts';
import type { Release } from './release.ts';
import { install, startRedisCluster } from './steps.ts';
import { Terminal, withPortForward } from './terminal.ts';

/** The guide shows the hash of this key. */
export const API_KEY = 'abc';

/** Saves the values, and applies them with the command of the guide. */
export async function upgrade(release: Release, guide: Guide, values: Values): Promise<void> {
  release.saveValues(values);
  await release.sandbox.run(guide.block('helm upgrade'));
}

export async function makeRedisHighlyAvailable(release: Release): Promise<void> {
  const terminal = new Terminal(release.sandbox);
  await startRedisCluster(release);

  const [restart, canLogIn] = REDIS.section('Check a restart');
  await terminal.run(restart);
  await terminal.check(canLogIn);
}

export async function deployOnKubernetes(release: Release): Promise<void> {
  const terminal = new Terminal(release.sandbox);
  await release.startUpstream();
  await install(release, VALUES.installed);

  await terminal.run(DEPLOY.block('helm test'));
  await withPortForward(release.sandbox, DEPLOY.block('port-forward'), async () => {
    await terminal.check(DEPLOY.block('$ curl'));
  });

  await upgrade(release, DEPLOY, VALUES.withGateway);
  await terminal.run(DEPLOY.block('helm test'));
}

export async function monitorSluice(release: Release): Promise<void> {
  const terminal = new Terminal(release.sandbox);
  const [portForward = '', printToken, someAreThrottled] = MONITOR.section('Watch a limit');
  await withPortForward(release.sandbox, portForward, async () => {
    await terminal.run(printToken);
    await terminal.check(someAreThrottled);
    for (const check of MONITOR.section('Check that it works')) await terminal.waitFor(check);
  });

  await upgrade(release, MONITOR, VALUES.monitored);
}

export async function rollOutALimit(release: Release): Promise<void> {
  const terminal = new Terminal(release.sandbox);
  const podsInShadowMode = ROLL_OUT.block('sluice status --fleet');
  await upgrade(release, ROLL_OUT, VALUES.inShadowMode);
  await terminal.waitFor(podsInShadowMode);

  const [readKey = '', register, isRegistered] = ROLL_OUT.section('2. ');
  terminal.setVariables(readKey, API_KEY);
  await terminal.check(register);
  await terminal.waitFor(isRegistered);

  const [portForward = '', allPass, wouldBeThrottled] = ROLL_OUT.section('3. ');
  await withPortForward(release.sandbox, portForward, async () => {
    await terminal.check(allPass);
    await terminal.check(wouldBeThrottled);

    const [, allAreThrottled] = ROLL_OUT.section('4. ');
    await upgrade(release, ROLL_OUT, VALUES.enforced);
    await terminal.waitFor(podsInShadowMode.replaceAll(', shadow mode', ''));
    await terminal.check(allAreThrottled);

    const [setPlan, passesAgain] = ROLL_OUT.section('5. ');
    await terminal.check(setPlan);
    await terminal.waitFor(passesAgain);
  });

  await upgrade(release, ROLL_OUT, VALUES.finished);
}
