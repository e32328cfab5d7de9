/** Lists the rows of the benchmark. */
import type { Row } from './row.ts';
import { ADMIN_ROWS } from './rows/admin.ts';
import { BODY_ROWS } from './rows/bodies.ts';
import { CALLER_ROWS } from './rows/callers.ts';
import { LIBRARY_ROWS } from './rows/library.ts';
import { LIMIT_ROWS } from './rows/limits.ts';
import { PROTOCOL_ROWS } from './rows/protocols.ts';
import { REPLAY_ROWS } from './rows/replay.ts';
import { ROUTING_ROWS } from './rows/routing.ts';
import { RULE_ROWS } from './rows/rules.ts';
import { SERVICE_ROWS } from './rows/services.ts';
import { TELEMETRY_ROWS } from './rows/telemetry.ts';

/** All rows, in the order of the table. */
export const ALL_ROWS: readonly Row[] = [
  ...PROTOCOL_ROWS,
  ...ROUTING_ROWS,
  ...LIMIT_ROWS,
  ...RULE_ROWS,
  ...CALLER_ROWS,
  ...TELEMETRY_ROWS,
  ...SERVICE_ROWS,
  ...LIBRARY_ROWS,
  ...BODY_ROWS,
  ...ADMIN_ROWS,
  ...REPLAY_ROWS,
];
