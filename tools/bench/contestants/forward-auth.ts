/** Starts nginx with Sluice as its forward-auth service, as a contestant of the benchmark. */
import { freePort } from '../../../test/support/machine/free-port.ts';
import type { StartProxy } from '../contestant.ts';
import { startNginx } from './nginx.ts';
import { startSluice } from './sluice.ts';

/**
 * nginx, which asks Sluice about each request.
 * @param countsNginx whether its CPU time counts, too
 */
export function startForwardAuth(countsNginx: boolean): StartProxy {
  return async (setting) => {
    const forwardAuth = await freePort();
    const sluice = await startSluice({ ...setting, forwardAuth });
    const nginx = await startNginx({ ...setting, counters: undefined, forwardAuth });
    return {
      ...nginx,
      pids: countsNginx ? [...nginx.pids, ...sluice.pids] : sluice.pids,
      stop: async () => {
        await nginx.stop();
        await sluice.stop();
      },
    };
  };
}
