/** The highest priority at a limit decides how many permits the lower priorities leave free. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../../src/config/load-config.ts';

const APP = { key: 'global', algorithm: 'concurrency', max: 8, wait: '5s', fair: 'ip' };
const PLANS = { key: 'header:x-api-key', rate: '9/1s', plans: { pro: { priority: 'high' } } };

function highestAtApp(route: object, customers: object = PLANS): string | undefined {
  const routes = [{ respond: {}, limits: ['app', 'customers'], ...route }];
  const result = loadConfig(JSON.stringify({ routes, limits: { app: APP, customers } }), 'f', {});
  assert.ok('config' in result);
  return result.config.limits.get('app')?.highestPriority;
}

test('the plans of other limits on the route count', () => {
  assert.equal(highestAtApp({}), 'high');
});

test('the priority of the route takes precedence', () => {
  assert.equal(highestAtApp({ priority: 'low' }), 'low');
});

test('the plans of a shadow limit do not count', () => {
  assert.equal(highestAtApp({}, { ...PLANS, mode: 'shadow' }), 'normal');
});
