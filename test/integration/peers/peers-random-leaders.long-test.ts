/** Runs the failures of peers-timeline.ts against the strategy `random-leaders`. */
import { holdsThroughFailures } from './peers-timeline.ts';

holdsThroughFailures('random-leaders');
