/** Runs the failures of peers-timeline.ts against the strategy `mesh`. */
import { holdsThroughFailures } from './peers-timeline.ts';

holdsThroughFailures('mesh');
