/**
 * One address cannot lock out visitors, whatever it does on its connections. This test runs every
 * cell of `exhaustion-cells.ts`. `--test-name-pattern` selects cells by their name.
 *
 * Sluice runs with 24 connections and 3 MiB for them, and one IP address repeats each misbehavior
 * on more connections than that. Meanwhile, new visitors from another address must get a 200, and a
 * visitor's WebSocket must survive.
 *
 * The cells come from the rows of `sockets.ts`. If a cell finds a fault, add it to
 * `known-exhaustions.system-test.ts`.
 */
import { describeExhaustions } from './exhaustion.ts';
import { EXHAUSTION_CELLS } from './exhaustion-cells.ts';

describeExhaustions(EXHAUSTION_CELLS);
