/** Creates the strategy `local` for an instance. */
import type { LeaderSharingName } from '../../base/vocabulary/sharings.ts';
import { countersFile } from '../counters-file.ts';
import type { HostedStrategy, StrategyDeps } from '../hosting.ts';
import { hosted } from '../hosting.ts';
import { LocalStrategy } from './local-strategy.ts';

/** The strategy `local`, in which the counters of other strategies also wait for their move. */
export interface HostedLocal extends HostedStrategy {
  readonly strategy: LocalStrategy;
  /**
   * Takes over the file of a strategy that no limit uses anymore, if there is one. That file is
   * only emptied when the file of `local` has its counters.
   *
   * @param port the port in the name of the file
   */
  takeOverFile?(sharing: LeaderSharingName, port: number): Promise<void>;
}

/** Creates the strategy `local`. With a data directory, its counters survive a restart. */
export function hostLocal(deps: StrategyDeps): HostedLocal {
  const { dataDirectory: directory, dataStatus: status } = deps;
  const strategy = new LocalStrategy(deps);
  const size = (): number => strategy.size;
  if (directory === undefined) return { ...hosted(strategy), strategy, size };

  const file = countersFile(
    { ...deps, directory, status, sharing: 'local' },
    { read: () => strategy.read(), restore: async (counters) => strategy.restore(counters) },
  );
  return {
    strategy,
    size,
    async start() {
      await strategy.start();
      await file.start();
    },
    async takeOverFile(sharing, port) {
      let hasCounters = false;
      const former = countersFile(
        { ...deps, directory, status, sharing, port },
        {
          read: () => [],
          async restore(counters) {
            hasCounters ||= counters.length > 0;
            strategy.restore(counters);
          },
        },
      );
      await former.start();
      const isTakenOver = hasCounters && (await file.save()) === undefined;
      await (isTakenOver ? former.close() : former.abandon());
    },
    async close() {
      await file.close();
      await strategy.close();
    },
  };
}
