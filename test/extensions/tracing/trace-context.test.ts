import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readTraceContext, traceFields } from '../../../src/extensions/tracing/trace-context.ts';

const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736';
const SPAN = '00f067aa0ba902b7';
const PARENT = `00-${TRACE}-${SPAN}-01`;

const read = (parent: string, ...more: string[]) =>
  readTraceContext(['Host', 'x', 'traceparent', parent, ...more]);
const stateOf = (...states: string[]) =>
  read(PARENT, ...states.flatMap((state) => ['tracestate', state]))?.state;

describe('traceparent', () => {
  it('is parsed as in the specification, and its field name is case-insensitive', () => {
    const expected = {
      traceId: TRACE,
      spanId: SPAN,
      sampled: true,
      hasRandomId: false,
      state: undefined,
    };
    assert.deepEqual(read(PARENT), expected);
    assert.deepEqual(readTraceContext(['TraceParent', PARENT]), expected);
  });

  it('is missing: a new trace starts, and tracestate is ignored', () => {
    assert.equal(readTraceContext([]), undefined);
    assert.equal(readTraceContext(['tracestate', 'a=1']), undefined);
  });

  for (const [flags, sampled] of [
    ['00', false],
    ['01', true],
    ['02', false],
    ['03', true],
    ['09', true],
    ['ff', true],
  ] as const) {
    it(`has flags ${flags}: only the last bit means sampled`, () => {
      assert.equal(read(`00-${TRACE}-${SPAN}-${flags}`)?.sampled, sampled);
    });
  }

  for (const [what, parent] of [
    ['is empty', ''],
    ['has upper-case letters', PARENT.toUpperCase()],
    ['has a character that is not hexadecimal', PARENT.replace('4b', 'g0')],
    ['has a trace ID of zeros', `00-${'0'.repeat(32)}-${SPAN}-01`],
    ['has a parent ID of zeros', `00-${TRACE}-${'0'.repeat(16)}-01`],
    ['has no flags', `00-${TRACE}-${SPAN}`],
    ['has flags with one digit', `00-${TRACE}-${SPAN}-1`],
    ['has flags that are not hexadecimal', `00-${TRACE}-${SPAN}-0x`],
    ['has version 00 and additional fields', `${PARENT}-00`],
    ['has version 00 and ends with a dash', `${PARENT}-`],
    ['has the forbidden version ff', PARENT.replace(/^00/, 'ff')],
    ['has a version that is not hexadecimal', PARENT.replace(/^00/, '.0')],
    ['has a later version and characters after the flags', `cc-${TRACE}-${SPAN}-01.what`],
    ['starts with a space', ` ${PARENT}`],
    ['is a list', `${PARENT}, ${PARENT}`],
  ] as const) {
    it(`${what}: a new trace starts`, () =>
      assert.equal(read(parent, 'tracestate', 'a=1'), undefined));
  }

  it('is repeated: a new trace starts', () =>
    assert.equal(read(PARENT, 'Traceparent', PARENT), undefined));

  it('has a later version: the fields of version 00 are read', () => {
    for (const parent of [`cc-${TRACE}-${SPAN}-01`, `cc-${TRACE}-${SPAN}-01-additional-field`]) {
      assert.deepEqual(read(parent), {
        traceId: TRACE,
        spanId: SPAN,
        sampled: true,
        hasRandomId: false,
        state: undefined,
      });
    }
  });
});

describe('tracestate', () => {
  it('is forwarded in order as one field, without whitespace and empty members', () => {
    assert.equal(stateOf('rojo=1,congo=t61rcWkgMzE'), 'rojo=1,congo=t61rcWkgMzE');
    assert.equal(stateOf('a=1 , b=2,', '', ',\tc=3'), 'a=1,b=2,c=3');
    assert.equal(stateOf('fw529a3039@dt=FfAAA;x y'), 'fw529a3039@dt=FfAAA;x y');
  });

  for (const [what, state] of [
    ['no value', 'a'],
    ['an upper-case key', 'A=1'],
    ['an empty key', '=1'],
    ['an equals sign in a value', 'a=1=2'],
    ['a character outside ASCII', 'a=\u00e9'],
    ['a key of 257 characters', `${'a'.repeat(257)}=1`],
    ['a value of 257 characters', `a=${'1'.repeat(257)}`],
    ['33 members', Array.from({ length: 33 }, (_, i) => `k${i}=1`).join(',')],
    [
      'more characters than the maximum',
      Array.from({ length: 20 }, (_, i) => `k${i}=${'1'.repeat(250)}`).join(','),
    ],
  ] as const) {
    it(`with ${what} is dropped, and the trace continues`, () => {
      assert.equal(stateOf(state), undefined);
      assert.equal(read(PARENT, 'tracestate', state)?.traceId, TRACE);
    });
  }

  it('of 32 members is forwarded', () => {
    const state = Array.from({ length: 32 }, (_, i) => `k${i}=1`).join(',');
    assert.equal(stateOf(state), state);
  });

  it('is omitted if empty', () => assert.equal(stateOf('', ' ,'), undefined));
});

describe('traceFields', () => {
  it('returns fields that readTraceContext parses to the same context', () => {
    for (const sampled of [true, false]) {
      for (const state of [undefined, 'a=1,b=2']) {
        const context = { traceId: TRACE, spanId: SPAN, sampled, hasRandomId: !sampled, state };
        assert.deepEqual(readTraceContext(traceFields(TRACE, SPAN, sampled, context)), context);
      }
    }
  });
});
