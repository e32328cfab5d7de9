/** The table of the benchmark of large fleets never shows a doubtful number as measured. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FleetResult, FleetSettings, Phase } from '../fleet/measure-fleet.ts';
import { formatResults } from '../fleet/table.ts';

const SETTINGS: FleetSettings = {
  phaseMs: 10_000,
  requestsPerSecond: 0.2,
  keysPerInstance: 10,
  timeoutMs: 250,
  countsUsage: false,
  restartedNode: 'heartbeat',
  hasSnapshot: false,
};

function idleFleet(instances: number, callsPerSecond: number, isValid: boolean): FleetResult {
  const node = {
    cpuPercent: 1,
    callsPerSecond,
    newConnectionsPerSecond: 0,
    connections: instances,
    rejectedConnections: 0,
    memoryBytes: 0,
  };
  const idle: Phase = {
    nodes: [node],
    checks: 0,
    fallbacks: 0,
    lagP99Ms: 0,
    lagMaxMs: 0,
    isValid,
    driverMemoryBytes: 0,
  };
  return { instances, drivers: 2, idle };
}

function cellsOfCalls(table: string): string | undefined {
  return /^\| idle: calls per second in all \| (.*) \|$/m.exec(table)?.[1];
}

test('invalid and missing sizes are extrapolated from the largest valid size', () => {
  const fleets = [
    idleFleet(10, 30, true),
    idleFleet(100, 100, true),
    idleFleet(1_000, 7, false),
    { instances: 10_000, drivers: 0 },
  ];

  const table = formatResults(fleets, SETTINGS, 'a machine');

  assert.equal(cellsOfCalls(table), '30 | 100 | 741 (extrapolated) | 1,058 (extrapolated)');
  assert.match(table, /recovery time .* 4.2 s \(by design\) \| 31 s \(by design\) \|/);
  assert.match(table, /With 1,000 instances, the phase "idle" is invalid/);
});

test('nothing is extrapolated from an invalid phase', () => {
  const fleets = [idleFleet(100, 7, false), { instances: 1_000, drivers: 0 }];

  const table = formatResults(fleets, SETTINGS, 'a machine');

  assert.equal(cellsOfCalls(table), 'invalid | not measured');
});
