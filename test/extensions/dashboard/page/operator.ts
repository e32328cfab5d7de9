/** What the tests of an operator's jobs on the dashboard share. */
import assert from 'node:assert/strict';
import type { Page } from 'playwright-core';
import { textOf } from '../../../support/clients/browser.ts';
import { request } from '../../../support/clients/http.ts';
import type { RunningApp } from '../../../support/instances/app.ts';
import { eventually } from '../../../support/time/eventually.ts';

export const PHONE = { viewport: { width: 360, height: 560 } };

/** Returns a configuration with the limit `api`, which counts all requests by their API key. */
export function withLimit(limit: object = {}, settings: object = {}): object {
  return {
    customers: 'header:x-api-key',
    routes: [{ respond: {}, limits: ['api'] }],
    limits: { api: { key: 'header:x-api-key', rate: '5/1h', ...limit } },
    ...settings,
  };
}

/** Sends requests with an API key, and returns the status of the last one. */
export async function send({ port }: RunningApp, key: string, times = 1): Promise<number> {
  let status = 0;
  for (let i = 0; i < times; i++) {
    ({ status } = await request({ port, headers: { 'x-api-key': key } }));
  }
  return status;
}

/** Calls the admin API, as a script or another operator does. Returns the body of the 200. */
export async function callAdmin<Body>(
  { adminPort }: RunningApp,
  method: string,
  path: string,
  body?: object,
): Promise<Body> {
  const headers = { 'content-type': 'application/json' };
  const json = body && { headers, body: JSON.stringify(body) };
  const response = await request({ port: adminPort, method, path, ...json });
  assert.equal(response.status, 200, JSON.stringify(response.json()));
  return response.json() as Body;
}

/** Returns the IDs of the blocked clients. */
export async function blockedIn(app: RunningApp): Promise<string[]> {
  const { clients } = await callAdmin<{ clients: { client: string }[] }>(app, 'GET', '/v1/blocked');
  return clients.map(({ client }) => client);
}

/** Waits until the text of an element matches. The page gets new data only every two seconds. */
export async function shows(page: Page, selector: string, text: RegExp): Promise<void> {
  const isShown = async () => assert.match(await textOf(page, selector), text) ?? true;
  await eventually(selector, isShown, { every: 250 });
}

export async function search(page: Page, text: string): Promise<void> {
  await page.fill('#search-text', text);
  await page.keyboard.press('Enter');
}

/** Returns whether the whole element is in the window, without scrolling to it. */
export async function isInSight(page: Page, selector: string): Promise<boolean> {
  const box = await page.locator(selector).boundingBox();
  const height = page.viewportSize()?.height ?? 0;
  return box !== null && box.y >= 0 && box.y + box.height <= height;
}
