/** Creates the strategy `local` for an instance. */
import { countersFile } from '../counters-file.ts';
import type { HostedStrategy, StrategyDeps } from '../hosting.ts';
import { hosted } from '../hosting.ts';
import { LocalStrategy } from './local-strategy.ts';

/** Creates the strategy `local`. With a data directory, its counters survive a restart. */
export function hostLocal(deps: StrategyDeps): HostedStrategy {
  const { dataDirectory: directory, dataStatus: status } = deps;
  const strategy = new LocalStrategy(deps);
  const size = (): number => strategy.size;
  if (directory === undefined) return { ...hosted(strategy), size };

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
    async close() {
      await file.close();
      await strategy.close();
    },
  };
}
