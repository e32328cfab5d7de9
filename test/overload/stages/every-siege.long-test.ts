/**
 * One address cannot lock out visitors, whatever it does on its connections. This test runs every
 * cell of `siege-cells.ts`. `--test-name-pattern` selects cells by their name.
 */
import { describeSieges } from './siege.ts';
import { SIEGE_CELLS } from './siege-cells.ts';

describeSieges(SIEGE_CELLS);
