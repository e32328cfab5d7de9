import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { ResponseParts } from '../../../src/http/http1/response-texts.ts';
import { ResponseTexts } from '../../../src/http/http1/response-texts.ts';

const DENIAL: ResponseParts = {
  status: 429,
  fields: ['Content-Length', '2', 'Retry-After', '1'],
  date: 'Thu, 01 Jan 2026 00:00:00 GMT',
  connectionFields: 'Connection: keep-alive\r\n\r\n',
  body: '{}',
};

it('the text of a response does not depend on the previous response', () => {
  const variants: ResponseParts[] = [
    DENIAL,
    { ...DENIAL, status: 503 },
    { ...DENIAL, fields: ['Content-Length', '2'] },
    { ...DENIAL, fields: ['Content-Length', '2', 'Retry-After', '2'] },
    { ...DENIAL, fields: ['Content-Length', '2', 'Age', '1'] },
    { ...DENIAL, fields: [...DENIAL.fields, 'Access-Control-Allow-Origin', 'https://a.example'] },
    { ...DENIAL, date: 'Thu, 01 Jan 2026 00:00:01 GMT' },
    { ...DENIAL, connectionFields: 'Connection: close\r\n\r\n' },
    { ...DENIAL, body: '[]' },
    { ...DENIAL, body: '' },
  ];

  for (const previous of variants) {
    for (const parts of variants) {
      const texts = new ResponseTexts();
      texts.textOf(previous);
      assert.equal(texts.textOf(parts), new ResponseTexts().textOf(parts));
    }
  }
});

it('equal denials are serialized once', () => {
  // Only serializing converts the date to a string; the comparison of parts does not.
  let serialized = 0;
  const date = { toString: () => `call ${++serialized}` };
  const texts = new ResponseTexts();

  for (let i = 0; i < 100; i++) {
    texts.textOf(Object.assign({ ...DENIAL, fields: [...DENIAL.fields] }, { date }));
  }
  assert.equal(serialized, 1);
});
