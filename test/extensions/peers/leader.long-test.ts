/** Runs the failures of timeline.ts against the strategy `leader`. */
import { holdsThroughFailures } from './timeline.ts';

holdsThroughFailures('leader');
