/** Declares `sluice backup` and `sluice restore`. */
import type { Command } from 'commander';
import type { Exit } from './flags.ts';

/** Adds `sluice backup` and `sluice restore`. */
export function addBackup(_parent: Command, _exit: Exit): void {}
