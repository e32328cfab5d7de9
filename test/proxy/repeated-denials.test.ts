/** Denials reuse what earlier denials have built. No client may notice that. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { quotaExceeded } from '../../src/limiter/responses/problem.ts';
import { rawRequest, values } from '../support/clients/raw-http.ts';
import { startProxyOnly } from '../support/instances/proxy.ts';
import { DENIED, limitSet } from '../support/stand-ins/limit-set.ts';

function requestWith(fields = '', start = 'GET / HTTP/1.1'): string {
  return `${start}\r\nHost: h\r\n${fields}\r\n`;
}

const PLAIN = requestWith();
/** Requests that get another response than `PLAIN`, with a text that only their response has. */
const VARIANTS = [
  [requestWith('Origin: https://a.example\r\n'), 'a.example'],
  [requestWith('Origin: https://b.example\r\n'), 'b.example'],
  [requestWith('Origin: null\r\nSec-Fetch-Site: same-site\r\n'), 'Allow-Credentials'],
  [requestWith('Accept: text/html\r\n'), '<h1>'],
  [requestWith('Content-Type: application/grpc-web\r\n'), 'application/grpc-web'],
  [requestWith('Connection: close\r\n'), 'close'],
] as const;

it('a denial has nothing of the request before it', async (t) => {
  const limits = limitSet(() => ({ ...DENIED, response: quotaExceeded(['test'], 60) }));
  const { port } = await startProxyOnly(t, { servers: ['http://127.0.0.1:1'], limits });
  const marks = VARIANTS.map(([, mark]) => mark);
  const marksOf = async (request: string): Promise<string[]> => {
    const { fields, body } = await rawRequest(t, port, request);
    return marks.filter((mark) => `${fields.join()}${body}`.includes(mark));
  };

  for (const [previous] of VARIANTS) {
    for (const [request, mark] of VARIANTS) {
      await marksOf(previous);
      assert.deepEqual(await marksOf(request), [mark]);
    }
    await marksOf(previous);
    assert.deepEqual(await marksOf(PLAIN), []);
  }

  const head = await rawRequest(t, port, requestWith('', 'HEAD / HTTP/1.1'));
  const get = await rawRequest(t, port, PLAIN);
  assert.equal(head.body, '');
  assert.deepEqual(values(head.fields, 'content-length'), [String(get.body.length)]);
});

it('a body that is not ASCII is sent and reported in bytes of UTF-8', async (t) => {
  const body = 'Später 🙂';
  const limits = limitSet(() => ({ ...DENIED, response: { status: 429, detail: '', body } }));
  const { port, event } = await startProxyOnly(t, { servers: ['http://127.0.0.1:1'], limits });

  for (let i = 0; i < 2; i++) {
    const response = await rawRequest(t, port, PLAIN);
    assert.equal(Buffer.from(response.body, 'latin1').toString(), body);
    assert.equal((await event(i)).bytesOut, Buffer.byteLength(body));
  }
});

it('the default response is shared only for the same policies and the same wait', () => {
  assert.equal(quotaExceeded(['a'], 5), quotaExceeded(['a'], 5));

  for (const policies of [['a'], ['b'], ['a', 'b']]) {
    for (const seconds of [5, 6]) {
      const problem = JSON.parse(quotaExceeded(policies, seconds).body);
      assert.deepEqual(problem['violated-policies'], policies);
      assert.equal(problem.detail, `Rate limit exceeded. Retry in ${seconds} seconds.`);
    }
  }
});
