/** Declares `sluice customer rotate`. */
import type { Command } from 'commander';
import type { Exit } from './flags.ts';

/** Adds `sluice customer rotate`. */
export function addCustomerRotation(_parent: Command, _exit: Exit): void {}
