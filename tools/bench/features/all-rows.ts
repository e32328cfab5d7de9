/** Lists the rows of the benchmark. */
import type { Row } from './row.ts';
import { ADMIN_ROWS } from './rows/admin.ts';
import { BODY_ROWS } from './rows/bodies.ts';
import { REPLAY_ROWS } from './rows/replay.ts';
import { ROUTING_ROWS } from './rows/routing.ts';

/** All rows, in the order of the table. */
export const ALL_ROWS: readonly Row[] = [
  ...ROUTING_ROWS,
  ...BODY_ROWS,
  ...ADMIN_ROWS,
  ...REPLAY_ROWS,
];
