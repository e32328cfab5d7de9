/** Runs the part of timeline.ts in which the peers have to do without etcd. */
import { holdsWithoutEtcd } from './timeline.ts';

holdsWithoutEtcd();
