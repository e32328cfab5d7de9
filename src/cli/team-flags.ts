/** Declares `sluice team`. */
import type { Command } from 'commander';
import type { Exit } from './flags.ts';

/** Adds `sluice team`. */
export function addTeam(_parent: Command, _exit: Exit): void {}
