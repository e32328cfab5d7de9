import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { KeySource } from '../../src/config/config.ts';
import {
  filesNeededFor,
  fitServerToOpenFiles,
  fitUpstreamToOpenFiles,
} from '../../src/runtime/max-open-files.ts';
import { SERVER, snapshotOf } from '../support/instances/proxy.ts';

/** Returns the maximums for all clients and for one client, with 10,000 configured connections. */
function fit(files: number | undefined, maxConnectionsPerClient = 2_500): number[] {
  const configured = { ...SERVER, maxConnections: 10_000, maxConnectionsPerClient };
  const server = fitServerToOpenFiles(configured, files);
  return [server.maxConnections, server.maxConnectionsPerClient];
}

function fitMaximum(maxConnections: number, files: number): number {
  return fitServerToOpenFiles({ ...SERVER, maxConnections }, files).maxConnections;
}

test('the default connection limits stay with 20,000 files, or if the limit is unknown', () => {
  for (const files of [20_000, 1_048_576, undefined]) assert.deepEqual(fit(files), [10_000, 2_500]);
});

test('clients get half of the files beyond a reserve, and one client a quarter of that', () => {
  assert.deepEqual(fit(1_024), [448, 112]);
  assert.deepEqual(fit(19_999), [9_935, 2_484]);
});

test('the reserve takes at most half of the files', () => {
  assert.deepEqual(fit(128), [32, 8]);
});

test('a configured maximum leaves the reserve, too', () => {
  assert.equal(fitMaximum(500, 1_024), 448);
  assert.equal(fitMaximum(50_000, 100_000), 49_936);
  assert.equal(fitMaximum(50_000, 20_000), 10_000);
});

test('the warning asks for the lowest limit of files that keeps the maximum', () => {
  for (const maximum of [100, 5_000, 9_990, 10_000, 10_001, 50_000]) {
    assert.equal(fitMaximum(maximum, filesNeededFor(maximum)), maximum);
    assert.ok(fitMaximum(maximum, filesNeededFor(maximum) - 1) < maximum);
  }
});

test('a small maximum per client stays, and a large maximum keeps its share', () => {
  assert.deepEqual(fit(1_024, 100), [448, 100]);
  assert.deepEqual(fit(1_024, 1_000), [448, 112]);
  assert.deepEqual(fit(1_024, 10_000), [448, 448]);
});

test('an upstream gets a maximum per client only with few files and no maximum of its own', () => {
  const [upstream] = snapshotOf({
    servers: ['http://127.0.0.1:1', 'http://127.0.0.1:2'],
  }).upstreams;
  assert.ok(upstream);
  const perClient = (files: number | undefined, settings = {}) =>
    fitUpstreamToOpenFiles({ ...upstream, ...settings }, files).maxConnectionsPerClient;

  assert.equal(perClient(1_024), 128);
  assert.equal(perClient(1_024, { maxConnectionsPerClient: 300 }), 300);
  assert.equal(perClient(1_024, { maxConnections: 100 }), undefined);
  assert.equal(perClient(20_000), undefined);
  assert.equal(perClient(undefined), undefined);
});

test('the maximum per client is divided among the servers, except with sticky: ip', () => {
  const servers = Array.from({ length: 8 }, (_, i) => `http://127.0.0.1:${i + 1}`);
  const [upstream] = snapshotOf({ servers }).upstreams;
  assert.ok(upstream);
  const perClient = (...sticky: KeySource[]) =>
    fitUpstreamToOpenFiles({ ...upstream, sticky }, 4_096).maxConnectionsPerClient;

  assert.equal(perClient({ kind: 'ip' }), 1_024);
  assert.equal(perClient({ kind: 'cookie', name: 'session' }), 128);
  assert.equal(perClient({ kind: 'cookie', name: 'session' }, { kind: 'ip' }), 128);
});
