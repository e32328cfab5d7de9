/** Runs the failures of timeline.ts against the strategy `gossip`. */
import { holdsThroughFailures } from './timeline.ts';

holdsThroughFailures('gossip');
