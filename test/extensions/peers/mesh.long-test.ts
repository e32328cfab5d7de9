/** Runs the failures of timeline.ts against the strategy `mesh`. */
import { holdsThroughFailures } from './timeline.ts';

holdsThroughFailures('mesh');
