/** Runs the failures of timeline.ts against the strategy `random-leaders`. */
import { holdsThroughFailures } from './timeline.ts';

holdsThroughFailures('random-leaders');
