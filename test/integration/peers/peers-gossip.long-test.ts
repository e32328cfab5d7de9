/** Runs the failures of peers-timeline.ts against the strategy `gossip`. */
import { holdsThroughFailures } from './peers-timeline.ts';

holdsThroughFailures('gossip');
