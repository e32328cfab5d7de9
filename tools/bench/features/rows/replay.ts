/** The commands that read access logs. */
import type { Row } from '../row.ts';

export const REPLAY_ROWS: readonly Row[] = [];
