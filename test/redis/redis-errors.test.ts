/** The kinds of Redis failures, which must survive each step that rewords a message. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { wasNotExecuted } from '../../src/base/vocabulary/store-errors.ts';
import {
  closedInHandshake,
  DISCONNECTED,
  ExplainedError,
  failureOf,
  NoSentinelError,
  storeError,
} from '../../src/redis/redis-errors.ts';

function reply(message: string): Error {
  return Object.assign(new Error(message), { name: 'ReplyError' });
}

for (const [error, kind] of [
  [reply('LOADING Redis is loading the dataset in memory'), 'loading'],
  [reply('CLUSTERDOWN The cluster is down'), 'cluster-down'],
  [reply('NOPERM No permissions to access a key'), 'key-permission'],
  [reply("NOPERM User eve has no permissions to run the 'eval' command"), 'other-permission'],
  [new Error('tlsv13 alert certificate required'), 'client-certificate'],
  [new Error('read ECONNRESET'), 'connection-closed'],
  [reply('ERR something new'), 'other'],
] as const) {
  it(`classifies "${error.message}" as ${kind}, also from a sentinel`, () => {
    assert.equal(storeError(error, 'url', undefined).kind, kind);
    assert.equal(
      storeError(new NoSentinelError('', { cause: error }), 'sentinel', undefined).kind,
      kind,
    );
  });
}

it('classifies a connection that closes during the handshake', () => {
  assert.equal(
    failureOf(closedInHandshake(DISCONNECTED, undefined, 'url'), 'url')?.kind,
    'connection-closed',
  );
});

it('does not mistake a message of Sluice for a message of Redis', () => {
  const text = 'NOAUTH is only a word here';
  assert.deepEqual(failureOf(new ExplainedError(text), 'url'), {
    kind: 'other',
    text,
    isPermanent: false,
  });
});

it('does not conclude from an earlier failure that a call was not executed', () => {
  const error = storeError(DISCONNECTED, 'url', failureOf(reply('LOADING'), 'url'));
  assert.equal(error.kind, 'loading');
  assert.equal(wasNotExecuted(error), false);
});

it('explains that a server lacks the library struct, and keeps its error', () => {
  for (const message of [
    "ERR Error compiling script (new function): <string>:63: Script attempted to access nonexistent global variable 'struct'",
    "ERR user_script:63: attempt to index a nil value (global 'struct')",
  ]) {
    const { message: text } = storeError(reply(message), 'url', undefined);
    assert.match(text, /server cannot run the Lua scripts of Sluice.*use Redis or Valkey/);
    assert.ok(text.includes(message));
  }

  const other = 'ERR Error running script (call to f_1): @user_script:7: WRONGTYPE Operation';
  assert.doesNotMatch(failureOf(reply(other), 'url')?.text ?? '', /cannot run/);
});

it('explains the syntax of variables after a wrong password, also for a sentinel', () => {
  const error = reply('WRONGPASS invalid username-password pair or user is disabled.');
  for (const failed of [error, new NoSentinelError('', { cause: error })]) {
    assert.match(failureOf(failed, 'sentinel')?.text ?? '', /as \$\{NAME\}, not \$NAME/);
  }
});

for (const message of ['WRONGPASS', 'NOAUTH', 'DENIED', 'READONLY']) {
  it(`advises a URL after ${message} only if the configuration can have one`, () => {
    const url = /URL|redis:\/\/|redis\.url/;
    assert.match(failureOf(reply(message), 'url')?.text ?? '', url);
    assert.doesNotMatch(failureOf(reply(message), 'sentinel')?.text ?? '', url);
    assert.doesNotMatch(failureOf(reply(message), 'cluster')?.text ?? '', /redis\.url/);
  });
}
