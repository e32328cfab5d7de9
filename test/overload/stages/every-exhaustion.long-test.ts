/**
 * One address cannot lock out visitors, whatever it does on its connections. This test runs every
 * cell of `exhaustion-cells.ts`. `--test-name-pattern` selects cells by their name.
 */
import { describeSieges } from './exhaustion.ts';
import { SIEGE_CELLS } from './exhaustion-cells.ts';

describeSieges(SIEGE_CELLS);
