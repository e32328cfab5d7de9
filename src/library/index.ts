/** The entry of the package for applications. `src/library/types/index.d.ts` documents it. */

import { adaptersOf } from './adapters.ts';
import { KeyLimiter } from './engine.ts';
import { readOptions } from './options.ts';
import type * as api from './types/index.d.ts';

export const createLimiter: typeof api.createLimiter = (options) => {
  const settings = readOptions(options, process.env);
  const limiter = new KeyLimiter(settings);
  const { take, reserve, reset, close } = limiter;
  return { take, reserve, reset, close, ...adaptersOf(limiter, settings) };
};
