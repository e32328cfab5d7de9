import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fitServerToOpenFiles, fitUpstreamToOpenFiles } from '../../src/runtime/max-open-files.ts';
import { SERVER, snapshotOf } from '../proxy/helpers.ts';

/** Returns the maximums for all clients and for one client, with 10,000 configured connections. */
function fit(files: number | undefined, maxConnectionsPerClient = 2_500): number[] {
  const configured = { ...SERVER, maxConnections: 10_000, maxConnectionsPerClient };
  const server = fitServerToOpenFiles(configured, files);
  return [server.maxConnections, server.maxConnectionsPerClient];
}

test('the default connection limits stay with 20,000 files, or if the limit is unknown', () => {
  for (const files of [20_000, 1_048_576, undefined]) assert.deepEqual(fit(files), [10_000, 2_500]);
});

test('clients get half of the files, and one client gets a quarter of that', () => {
  assert.deepEqual(fit(1_024), [512, 128]);
  assert.deepEqual(fit(19_999), [9_999, 2_500]);
});

test('a small maximum per client stays, and a large maximum keeps its share', () => {
  assert.deepEqual(fit(1_024, 100), [512, 100]);
  assert.deepEqual(fit(1_024, 1_000), [512, 128]);
  assert.deepEqual(fit(1_024, 10_000), [512, 512]);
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
