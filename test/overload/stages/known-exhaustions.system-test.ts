/**
 * Runs a slice of the table in `exhaustion-cells.ts`: the cells that have once found a fault, and a
 * cell for each defense that the long test relies on.
 */
import assert from 'node:assert/strict';
import { describeExhaustions } from './exhaustion.ts';
import { EXHAUSTION_CELLS } from './exhaustion-cells.ts';

/** A connection that never accepts its 503 must not keep a place that a visitor needs. */
const UNREAD_REFUSALS = [
  'proxy / h2 with a closed window for a refusal / silence',
  'proxy with TLS / TLSv1.3, h2 with a closed window for a refusal / silence',
  'proxy with PROXY / h2 with a closed window for a refusal / silence',
];

/** Replacing a connection that is over the limit must not let the next one be served. */
const DECOYS = [
  'proxy / before a response / silence between decoys',
  'proxy / in a body / silence between decoys',
];

/** These cells reach the limits on streams, on unfinished handshakes, and on memory. */
const OTHER_LIMITS = [
  'proxy / in a tunnel / silence',
  'proxy with TLS / in a handshake of TLSv1.3 / silence',
  'proxy / h2 with a closed window for a download / silence',
];

describeExhaustions(
  [...UNREAD_REFUSALS, ...DECOYS, ...OTHER_LIMITS].map(
    (name) =>
      EXHAUSTION_CELLS.find((cell) => cell.name === name) ??
      assert.fail(`no cell is named "${name}"`),
  ),
);
