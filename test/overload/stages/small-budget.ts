/**
 * Preloading this module gives the client connections of Sluice only 3 MiB. Even a small container
 * leaves them 50 MiB, and filling that would take a thousand connections in each cell. The module
 * takes the place of `memory-budget.ts`, so Sluice has to run from its sources.
 */
import { registerHooks } from 'node:module';
import { memoryBudget as usualBudget } from '../../../src/overload/memory-budget.ts';

const CONNECTION_BYTES = 3 * 1024 ** 2;

export const memoryBudget: typeof usualBudget = (...limits) => ({
  ...usualBudget(...limits),
  connections: CONNECTION_BYTES,
});

registerHooks({
  resolve: (specifier, context, resolve) =>
    resolve(specifier.endsWith('/memory-budget.ts') ? import.meta.url : specifier, context),
});
