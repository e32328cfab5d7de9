/** Runs the part of peers-timeline.ts in which the peers have to do without etcd. */
import { holdsWithoutEtcd } from './peers-timeline.ts';

holdsWithoutEtcd();
