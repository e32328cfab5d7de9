/** Warns of listeners whose last token a reload has removed, because a restart changes them. */
import type { Logger } from '../base/logger.ts';
import { isLoopback } from '../config/addresses/hosts.ts';
import type { Address, Config } from '../config/config.ts';
import type { PrivateListener } from '../config/secrets/listener-tokens.ts';
import { closedListenersOf, hasToken } from '../config/secrets/listener-tokens.ts';

const ADVICE: Record<PrivateListener, { readonly effect: string; readonly hint: string }> = {
  admin: {
    effect: 'the admin API and the dashboard reject all requests; probes and metrics still work',
    hint: 'add a new admin.token to the configuration file',
  },
  forwardAuth: {
    effect: 'forward auth rejects all checks, so your proxies refuse their clients',
    hint: 'add a new forwardAuth.token to the configuration file, and give it to your proxies',
  },
};

/**
 * Logs one line for each listener that is closed, but has no token.
 *
 * @param running the configuration that a reload has applied
 * @param loaded the configuration in the file, with the addresses that apply after a restart
 */
export function warnOfTokenlessListeners(running: Config, loaded: Config, logger: Logger): void {
  for (const listener of closedListenersOf(running)) {
    if (running[listener] === undefined || hasToken(running, listener)) continue;

    const { effect, hint } = ADVICE[listener];
    const nextRestart = describeRestart(loaded[listener]?.listen);
    logger.warn({ listener, effect, nextRestart, hint }, 'listener has no token left');
  }
}

function describeRestart(listen: Address | undefined): string {
  if (listen === undefined) return 'the listener will no longer exist';
  return isLoopback(listen.host)
    ? 'the listener will be open to every program on this machine'
    : 'Sluice will not start, because a listener that other machines can reach needs a token';
}
