/** Tests that a field of a body has one reading, and that ambiguous bodies are rejected. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { runAtOnce, STEP_BYTES } from '../../../src/base/steps.ts';
import { formatOf, readFields } from '../../../src/request/body/request-fields.ts';
import { AmbiguousField } from '../../../src/request/limited-request.ts';
import '../../support/inputs/random-runs.ts';

const TWO_CHARSETS = '\r\nContent-Type: text/plain; charset=utf-16; charset=utf-8';

const FORM = 'application/x-www-form-urlencoded';
const MULTIPART = 'multipart/form-data; boundary=XX';

/** What the body has at `path`: a value; or `415`, `400`, `ambiguous`. */
function read(
  type: string,
  body: string | Buffer,
  path = 'username',
  fields: readonly string[] = [],
): unknown {
  const format = formatOf(['Content-Type', type, ...fields]);
  if (format === undefined) return 415;
  const needed = { isRequired: true, paths: [path], keyAndConditionPaths: [path] };
  const found = runAtOnce(readFields(format, Buffer.from(body), needed));
  if (found === undefined) return 400;
  try {
    return found.field(path);
  } catch (error) {
    assert.ok(error instanceof AmbiguousField);
    return 'ambiguous';
  }
}

function part(name: string, value: string, more = ''): string {
  return `--XX\r\nContent-Disposition: form-data; name="${name}"${more}\r\n\r\n${value}\r\n`;
}

test('reads fields of JSON, URL-encoded and multipart bodies', () => {
  assert.equal(read('application/json', '{"username":"ann","x":{"username":1}}'), 'ann');
  assert.equal(
    read('application/vnd.api+json; charset=UTF-8', '{"data":{"id":42}}', 'data.id'),
    42,
  );
  assert.equal(read(FORM, 'a=1&username=ann+b%C3%A9&c'), 'ann bé');
  assert.equal(read(FORM, 'user%5Bname%5D=ann', 'user.name'), 'ann');
  assert.equal(read(MULTIPART, `${part('a', '1')}${part('username', 'bé')}--XX--\r\n`), 'bé');
  const withFile = part('file', 'a\r\nb', '; filename="a.txt"\r\nContent-Type: application/pdf');
  assert.equal(read(MULTIPART, `${withFile}${part('username', 'ann')}--XX--`), 'ann');
  assert.equal(read(FORM, 'a=1'), undefined);
  assert.equal(read('application/json', '{"username":null}'), undefined);
});

/** Converts a string with one character for each byte. */
function bytes(latin1: string): Buffer {
  return Buffer.from(latin1, 'latin1');
}

test('a byte that is not a part of a UTF-8 character counts as Latin-1', () => {
  for (const [sent, text] of [
    ['ada\xa0\x85\xa0', 'ada\xa0\x85\xa0'],
    ['jos\xe9', 'josé'],
    ['jos\xc3\xa9\xa0', 'josé\xa0'],
    ['\xed\xa0\x80\xf0\x9f\x98\x80\xf0\x9f', '\xed\xa0\x80😀\xf0\x9f'],
  ] as const) {
    assert.equal(read(FORM, bytes(`username=${sent}`)), text);
    assert.equal(read(MULTIPART, bytes(`${part('username', sent)}--XX--`)), text);
  }
  assert.equal(read(FORM, bytes('pr\xe9nom=ada'), 'prénom'), 'ada');
  assert.equal(read(MULTIPART, bytes(`${part('pr\xe9nom', 'ada')}--XX--`), 'prénom'), 'ada');
});

test('a name that is not UTF-8 also counts without its invalid bytes', () => {
  for (const name of ['username\xff', 'username\xa0']) {
    assert.equal(read(FORM, bytes(`${name}=ada`)), 'ada');
    assert.equal(read(FORM, bytes(`username=decoy&${name}=ada`)), 'ambiguous');
    const parts = `${part('username', 'decoy')}${part(name, 'ada')}--XX--`;
    assert.equal(read(MULTIPART, bytes(parts)), 'ambiguous');
  }
});

test('in a URL-encoded form, any byte above 0x7F counts like its escape or is rejected', () => {
  const byte = fc.constantFrom(0x85, 0x9f, 0xa0, 0xa9, 0xc2, 0xc3, 0xe2, 0xed, 0xf0, 0xff);
  const escaped = (code: number): string => `%${code.toString(16)}`;
  const readBack = (pieces: string[]) => read(FORM, bytes(`username=a${pieces.join('')}`));

  fc.assert(
    fc.property(fc.array(fc.record({ code: byte, isRaw: fc.boolean() })), (sent) => {
      const mixed = sent.map(({ code, isRaw }) => (isRaw ? String.fromCharCode : escaped)(code));
      const expected = readBack(sent.map(({ code }) => escaped(code)));
      assert.notEqual(expected, 'ambiguous');
      assert.ok([expected, 'ambiguous'].includes(readBack(mixed) as string));
    }),
  );
});

test('rejects a name that is UTF-8 for some servers, and another name in Latin-1 for Django', () => {
  // Django 5.2 reads these as josé, JOSÉ and léa, because the form is not UTF-8.
  for (const name of ['jos\xe9\xa0\xa0', 'jos\xe9\x85\xa0', 'JOS\xc9\xa0', 'l\xe9\xaa\xa0']) {
    assert.equal(read(FORM, bytes(`username=${name}&x=\xff`)), 'ambiguous', name);
    assert.equal(read(FORM, bytes(`username=${name}\xa0`)), 'ambiguous', name);
    assert.equal(read(FORM, bytes(`username=${name}&x=%FF`)), bytes(name).toString(), name);
  }
});

test('reads the logins of browsers and scripts in any charset', () => {
  for (const [body, name] of [
    // Chromium sends these from pages in UTF-8, ISO-8859-1, Shift_JIS and GBK.
    ['username=jos%C3%A9&p=%C3%BF%C3%A9', 'josé'],
    ['username=jos%E9%A0%A0&p=%FF%E9', 'jos\u9820'],
    ['username=%8ER%93c&p=%26%23255%3B', '\x8eR\x93c'],
    ['username=%C4%AA%C4%B0&p=%A8%A6', 'Īİ'],
    // Scripts and curl do not escape.
    ['username=jo\xc3\xa0&p=\xc3\xbf', 'joà'],
    ['username=jos\xe9&p=\xc9\xa0\xff', 'josé'],
    ['username=\xc4\xb0\xc0\xee', 'İÀî'],
  ] as const) {
    assert.equal(read(FORM, bytes(body)), name, body);
  }
});

test('an integer beyond 2^53 keeps its digits, and other numbers keep their value', () => {
  const idOf = (id: string) => read('application/json', `{"id":${id}}`, 'id');
  for (const id of ['9007199254740992', '9007199254740993', '-1234567890123456789']) {
    assert.equal(idOf(id), id);
    assert.equal(idOf(`[${id}]`), id);
  }
  for (const id of ['7', '1.0', '1e3', '9007199254740991', '1e30', '9007199254740993.5']) {
    assert.equal(idOf(id), Number(id));
  }

  const needed = { isRequired: true, paths: ['id'], keyAndConditionPaths: ['id'] };
  const body = Buffer.from('{"id":[9007199254740993,9007199254740992]}');
  const fields = readFields({ kind: 'json' }, body, { ...needed, conditionPaths: ['id'] });
  assert.deepEqual(runAtOnce(fields)?.values('id'), ['9007199254740993', '9007199254740992']);
});

test('a value of a multipart form is not percent-decoded, even if it is not UTF-8', () => {
  const body = bytes(`${part('username', 'a+%41%u0041%C3\xa9')}--XX--`);
  assert.equal(read(MULTIPART, body), 'a+%41%u0041%C3\xa9');
});

test('rejects fields that servers could read differently', () => {
  for (const body of [
    '{"username":"x","username":"ann"}',
    '{"username":"x","UserName":"ann"}',
    '{"username":"x","user\\u004eame":"ann"}',
    '{"username":{"$ne":"x"}}',
    '{"username":["x","ann"]}',
    `{"username":"ann${' '.repeat(2_000)}"}`,
  ]) {
    assert.equal(read('application/json', body), 'ambiguous', body.slice(0, 50));
  }
  for (const body of [
    'username=x&username=ann',
    'username=x&USERNAME=ann',
    'username=x&user%6eame=ann',
    'username=x;username=ann',
    'username=x&username[]=ann',
    'username=x&+username=ann',
    'username=x&username%00y=ann',
    'username[a]=ann',
    `username=ann${'+'.repeat(2_000)}`,
  ]) {
    assert.equal(read(FORM, body), 'ambiguous', body.slice(0, 50));
  }
  assert.equal(
    read(MULTIPART, `${part('username', 'x')}${part('Username', 'ann')}--XX--`),
    'ambiguous',
  );
  assert.equal(
    read(MULTIPART, `${part('username', 'x')}${part('username', 'ann', '; filename=""')}--XX--`),
    'ambiguous',
  );
});

test('finds a field under other names that servers accept', () => {
  assert.equal(read('application/json', '{"userName":"ann"}', 'user_name'), 'ann');
  assert.equal(read('application/json', '{"username":["ann"]}'), 'ann');
  assert.equal(read(FORM, 'username[]=ann'), 'ann');
  assert.equal(read(FORM, 'user.name=ann', 'user_name'), 'ann');
});

test('rejects bodies that are not what Content-Type says', () => {
  for (const body of [
    '',
    '[]',
    '{"username":"ann"',
    '{"username":"ann"}{',
    '\ufeff{"username":"ann"}',
    'username=ann',
  ]) {
    assert.equal(read('application/json', body), 400, body);
  }
  assert.equal(read('application/json', Buffer.from('{"username":"ann"}', 'utf16le')), 400);
  assert.equal(read('application/json', Buffer.from('{"username":"ann\xff"}', 'latin1')), 400);
  for (const body of [
    '{"username":"ann"}',
    ' \n{"username":"ann"}',
    '\ufeff{"username":"ann"}',
    '<username>ann</username>',
  ]) {
    assert.equal(read(FORM, body), 400, body);
  }
  const ann = part('username', 'ann');
  for (const body of [
    ann,
    `preamble\r\n${ann}--XX--`,
    `${ann.replaceAll('\r\n', '\n')}--XX--`,
    `${ann}--XX--\r\n${ann}--XX--`,
    `${part('x', 'a\n--XX\nContent-Disposition: form-data; name="username"\n\nann')}--XX--`,
    `${part('x"; name="username', 'ann')}--XX--`,
    `${part('x', 'ann', '; filename="a\nContent-Disposition: form-data; name=username"')}--XX--`,
    `${part('x', 'ann', '\r\nContent-Disposition: form-data; name="username"')}--XX--`,
    `${part('x', 'ann', '\r\n name="username"')}--XX--`,
    `${part('username', 'YW5u', '\r\nContent-Transfer-Encoding: base64')}--XX--`,
    `${part('username', 'ann', '\r\nContent-Type: text/plain; charset=utf-16')}--XX--`,
    `${part('username', 'ann', TWO_CHARSETS)}--XX--`,
  ]) {
    assert.equal(read(MULTIPART, body), 400, body);
  }
  assert.equal(read(FORM, 'a&'.repeat(10_001)), 400);
  assert.equal(read(MULTIPART, `${part('a', '').repeat(10_001)}--XX--`), 400);
});

test('does not read other types, charsets and encodings', () => {
  for (const type of [
    '',
    'text/plain',
    'application/xml',
    'application/json, text/plain',
    'application/json; charset=utf-16',
    'application/json; charset=utf-8; charset=utf-7',
    `${FORM}; charset=ibm037`,
    'multipart/form-data',
    'multipart/form-data; boundary=XX; boundary=YY',
    'multipart/mixed; boundary=XX',
  ]) {
    assert.equal(read(type, '{}'), 415, type);
  }
  assert.equal(read('application/json', '{}', 'a', ['content-encoding', 'gzip']), 415);
  assert.equal(read('application/json', '{}', 'a', ['content-type', 'application/json']), 415);
  assert.equal(read('application/json', '{}', 'a', ['content-encoding', 'identity']), undefined);
});

test('reads the forms of common clients', async () => {
  const form = new FormData();
  form.append('a"b', 'x');
  form.append('file', new File(['\r\n--'], 'ü.txt'));
  form.append('username', 'bé\nn');
  for (const body of [form, new URLSearchParams({ a: '"{<', username: 'bé\nn' })]) {
    const request = new Request('http://a', { method: 'POST', body });
    const type = request.headers.get('content-type') ?? '';
    assert.equal(
      read(type, Buffer.from(await request.arrayBuffer())),
      body === form ? 'bé\r\nn' : 'bé\nn',
      type,
    );
  }
  const value = '\r\n\r\nann\r\n--XX--\r\n';
  for (const head of [
    // .NET
    'Content-Type: text/plain; charset=utf-8\r\nContent-Disposition: form-data; name=username',
    'Content-Disposition: form-data; name="username"\r\nContent-Length: 3', // OkHttp 3
    // Apache
    'Content-Disposition: form-data; name="username"\r\nContent-Type: text/plain\r\n' +
      'Content-Transfer-Encoding: 8bit',
    // Dart
    'content-type: text/plain; charset=utf-8\r\ncontent-transfer-encoding: binary\r\n' +
      'content-disposition: form-data; name="username"',
  ]) {
    assert.equal(read(MULTIPART, `--XX\r\n${head}${value}`), 'ann', head);
  }
});

test('reads multipart forms with the charsets of Java clients', () => {
  const ann = `${part('username', 'ann')}--XX--`;
  assert.equal(read('multipart/form-data;charset=UTF-8;boundary=XX', ann), 'ann');
  assert.equal(read(`${MULTIPART}; charset=UTF-8`, ann), 'ann');
  assert.equal(read(`${MULTIPART}; charset=UTF-16`, ann), 415);

  for (const charset of ['ISO-8859-1', 'US-ASCII']) {
    const type = `\r\nContent-Type: text/plain; charset=${charset}`;
    const other = part('password', 'é', type);
    assert.equal(read(MULTIPART, `${other}${part('username', 'ann', type)}--XX--`), 'ann');
    assert.equal(read(MULTIPART, `${part('username', 'é', type)}--XX--`), 'ambiguous');
  }
});

test('rejects a decoy next to a field that only some parsers find', () => {
  const decoy = part('username', 'decoy');
  const hidden = 'Content-Disposition: form-data; name="username"\r\n\r\nann';
  const json = '{"username":"ann","x":"&username=decoy&"}';
  const cases: readonly (readonly [type: string, body: string | Buffer])[] = [
    [FORM, 'a=1;username=decoy'],
    [FORM, 'username=decoy&username[]x=ann'],
    [FORM, 'username=decoy&[username]x=ann'],
    [FORM, '/*&username=decoy&*/{"username":"ann"}'],
    [
      FORM,
      Buffer.concat([
        Buffer.from('{"username":"ann"}', 'utf16le').swap16(),
        Buffer.from('&username=decoy'),
      ]),
    ],
    [
      FORM,
      Buffer.concat([
        Buffer.from('\ufeff{"username":"ann"}', 'utf16le'),
        Buffer.from('&username=decoy'),
      ]),
    ],
    [FORM, `${' '.repeat(20_000)}${json}`],
    ['application/json', '{"username":"decoy","x":"&username=ann&"}'],
    [
      'application/json',
      `{"username":"decoy","x":"${' '.repeat(STEP_BYTES - 30)}&user%6eame=ann&"}`,
    ],
    ['application/json+x-www-form-urlencoded', 'username=decoy'],
    ['application/x-www-form-urlencoded+json', '{"username":"decoy"}'],
    ['multipart/form-data; boundary=XX,Y', `${decoy}--XX--`.replaceAll('XX', 'XX,Y')],
    [
      'multipart/form-data; boundary=XX=Y',
      `${decoy}${part('a', '#')}--XX--`
        .replaceAll('XX', 'XX=Y')
        .replace('#', `\r\n--XX\r\n${hidden}`),
    ],
    [
      'multipart/form-data; boundary="XXboundary=Y"',
      `${decoy}--XX--`.replaceAll('XX', 'XXboundary=Y'),
    ],
    [MULTIPART, `${decoy}${part('user%6eame', 'ann')}--XX--`],
    [MULTIPART, `${decoy}${part('=?utf-8?b?dXNlcm5hbWU=?=', 'ann')}--XX--`],
    [MULTIPART, `${decoy}${part('a', 'ann', '; filename=""; name*0="username"')}--XX--`],
    [MULTIPART, `${decoy}${part('a', 'ann').replace('"a"', 'username x')}--XX--`],
    [MULTIPART, `${part('username', 'anndecoy', '\r\nContent-Length: 3')}--XX--`],
  ];
  for (const [type, body] of cases) {
    assert.match(
      String(read(type, body)),
      /^(400|415|ambiguous)$/,
      `${type} ${String(body).slice(0, 200)}`,
    );
  }
});

test('reads bodies that only resemble those with a decoy', () => {
  for (const next of ['/a?b=1&username=ann&c=2', '/a?b=1&username=bob', '/a?username=bob&c=2']) {
    assert.equal(
      read('application/json', JSON.stringify({ username: 'ann', next, x: '&' })),
      'ann',
      next,
    );
  }
  const file = part('file', '--\r\n', '; filename="my name.txt"');
  const body = `${file}${part('username', 'ann')}--XX--`;
  assert.equal(read('multipart/form-data; boundary=--=_1', body.replaceAll('XX', '--=_1')), 'ann');
  assert.equal(read(FORM, 'a=1;2&username=ann'), 'ann');
  assert.equal(read(FORM, `username=${'%61'.repeat(1_000)}`), 'a'.repeat(1_000));
});

test('finds fields and boundaries wherever a step ends', () => {
  for (let bytes = STEP_BYTES - 120; bytes < STEP_BYTES + 10; bytes++) {
    const padding = 'x'.repeat(bytes);
    assert.equal(read(FORM, `a=${padding}&username=ann`), 'ann');
    assert.equal(read(MULTIPART, `${part('a', padding)}${part('username', 'ann')}--XX--`), 'ann');
  }
});

test('converts only small parts of a large body to text, in many steps', (t) => {
  const fill = (text: string): string => text.repeat(1_000_000 / text.length);
  const cases = [
    [FORM, `username=ann&x=${fill('%ff')}`, 'ann'],
    [FORM, `username=ann${fill('+')}`, 'ambiguous'],
    [MULTIPART, `${part('x', fill('\r\n--X'))}${part('username', 'ann')}--XX--`, 'ann'],
    [MULTIPART, `${part('username', fill('a'))}--XX--`, 'ambiguous'],
    ['application/json', `{"x":[${fill('1,')}1],"username":"ann"}`, 'ann'],
  ] as const;
  const toText = t.mock.method(Buffer.prototype, 'toString');
  for (const [type, body, expected] of cases) {
    assert.equal(read(type, body), expected);

    const format = formatOf(['Content-Type', type]);
    assert.ok(format);
    const needed = { isRequired: true, paths: ['username'], keyAndConditionPaths: ['username'] };
    toText.mock.resetCalls();
    for (const _ of readFields(format, Buffer.from(body), needed)) {
      let characters = 0;
      for (const call of toText.mock.calls) characters += String(call.result).length;
      assert.ok(characters < 4 * STEP_BYTES, `${characters} characters in one step`);
      toText.mock.resetCalls();
    }
  }
});

test('a string is no file if a single byte is not Base64, wherever a step ends', () => {
  const length = STEP_BYTES + 10;
  const filesIn = (data: string): unknown => {
    const needed = { isRequired: true, paths: [], keyAndConditionPaths: [], needsFiles: true };
    return runAtOnce(readFields({ kind: 'json' }, Buffer.from(`{"a":"${data}"}`), needed))?.files;
  };
  assert.deepEqual(filesIn('A'.repeat(length)), [{ path: 'a', bytes: length }]);
  for (let distance = 0; distance < 20; distance++) {
    for (const position of [distance, length - 1 - distance]) {
      assert.deepEqual(filesIn(`${'A'.repeat(position)} `.padEnd(length, 'A')), [], `${position}`);
    }
  }
});
