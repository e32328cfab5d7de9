/**
 * One address cannot lock out visitors, whatever it does on its connections. This test runs every
 * cell of `exhaustion-cells.ts`. `--test-name-pattern` selects cells by their name.
 */
import { describeExhaustions } from './exhaustion.ts';
import { EXHAUSTION_CELLS } from './exhaustion-cells.ts';

describeExhaustions(EXHAUSTION_CELLS);
