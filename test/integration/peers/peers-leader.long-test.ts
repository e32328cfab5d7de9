/** Runs the failures of peers-timeline.ts against the strategy `leader`. */
import { holdsThroughFailures } from './peers-timeline.ts';

holdsThroughFailures('leader');
