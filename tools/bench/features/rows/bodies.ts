/** Keys and costs that are read from the bodies of requests and responses. */
import type { Row } from '../row.ts';

export const BODY_ROWS: readonly Row[] = [];
