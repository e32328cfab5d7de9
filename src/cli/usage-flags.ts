/** Declares `sluice usage`. */
import type { Command } from 'commander';
import type { Exit } from './flags.ts';

/** Adds `sluice usage`. */
export function addUsage(_parent: Command, _exit: Exit): void {}
