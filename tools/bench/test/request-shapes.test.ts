/** Checks that the requests of the benchmarks are what the documentation says. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { RequestShape } from '../../../test/support/inputs/request-shapes.ts';
import {
  API_REQUEST,
  BROWSER_REQUEST,
  formatTemplate,
} from '../../../test/support/inputs/request-shapes.ts';
import { SCENARIOS } from '../scenarios.ts';

function partsOf(shape: RequestShape): { header: string; body: string } {
  const [header = '', body = ''] = formatTemplate(shape, '127.0.0.1:8080').split('\r\n\r\n');
  return { header, body };
}

function assertAboutOneKilobyte({ length }: string): void {
  assert.ok(length >= 1_000 && length <= 1_100, `${length} bytes`);
}

it('a browser sends 1 kB in 14 fields, with a cookie of its own', () => {
  const { header, body } = partsOf(BROWSER_REQUEST);

  assertAboutOneKilobyte(header);
  assert.equal(header.split('\r\n').slice(1).length, 14);
  assert.match(header, /^Cookie: .*\{client\}/m);
  assert.equal(body, '');
});

it('an API call has 1 kB of JSON, and a bearer token of its own', () => {
  const { header, body } = partsOf(API_REQUEST);

  assertAboutOneKilobyte(body);
  assert.doesNotThrow(() => JSON.parse(body));
  assert.match(header, new RegExp(`^Content-Length: ${body.length}$`, 'm'));
  assert.match(header, /^Authorization: Bearer .*\{client\}/m);
});

it('no scenario with HTTP/2 names a request, which h2load would not send', () => {
  const mislabeled = SCENARIOS.filter(({ http2, request }) => http2 && request !== undefined);

  assert.deepEqual(mislabeled, []);
});
