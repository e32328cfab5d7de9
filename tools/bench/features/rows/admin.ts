/** The admin API and the commands that call it. */
import type { Row } from '../row.ts';

export const ADMIN_ROWS: readonly Row[] = [];
