/** The settings that bound the counters in memory. */

import { integer, section } from './setting.ts';

/** The `memory` block. */
export const memorySettings = section({ default: {}, reload: 'restart' }, 'Memory limits.', {
  maxKeys: integer(
    { min: 1, max: 50_000_000, default: 1_000_000 },
    'Maximum number of counters in memory. If there are more, or if the memory for ' +
      'counters is used up, Sluice evicts the least recently used counters, ' +
      'and prefers those with short windows.',
  ),
});
