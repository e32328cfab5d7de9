/** Simulated fleets with leaders. large-fleets.long-test.ts has larger ones. */
import { describe } from 'node:test';
import { testFleet } from './simulated-fleets.ts';

describe('a fleet that starts together needs few claims, and allows exactly the limit', () => {
  testFleet(64);
});

describe('a fleet that grows by four times needs few claims, and allows exactly the limit', () => {
  testFleet(8, 32);
});
