/** The loading of Lua scripts and their includes. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { globSync, mkdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { beforeEach, describe, it } from 'node:test';
import { LUA_DIRECTORY, loadScript } from '../../src/redis/lua-script.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';

const HEADER = '--[[\nDoes.\nKEYS none\nARGV none\nReply 1\n]]\n';

describe('the Lua script loader', () => {
  let dir: string;
  beforeEach(() => {
    dir = temporaryFolder('lua');
    mkdirSync(join(dir, 'include'));
  });
  const script = (text: string): void => writeFileSync(join(dir, 'main.lua'), HEADER + text);
  const include = (name: string, text: string): void =>
    writeFileSync(join(dir, 'include', `${name}.lua`), text);

  it('inserts each include once, after its own includes', () => {
    include('a', '--- @include "b"\nlocal a = b');
    include('b', 'local b = 1');
    script('--- @include "b"\n--- @include "a"\nreturn a');
    const { source } = loadScript('main', dir);
    assert.equal(source.match(/local b = 1/g)?.length, 1);
    assert.ok(source.indexOf('local b') < source.indexOf('local a'));
    assert.ok(!source.includes('@include'));
  });

  it('loads a script of an extension by its name, with the shared includes', () => {
    include('a', 'local a = 1');
    mkdirSync(join(dir, 'extensions'));
    writeFileSync(join(dir, 'extensions', 'extra.lua'), `${HEADER}--- @include "a"\nreturn a`);
    const { name, source } = loadScript('extra', dir);
    assert.equal(name, 'extra');
    assert.equal(source, `${HEADER}local a = 1\nreturn a`);
  });

  it('computes the same SHA-1 as Redis', () => {
    script('return 1');
    const loaded = loadScript('main', dir);
    assert.equal(loaded.sha, createHash('sha1').update(loaded.source).digest('hex'));
  });

  it('rejects a script whose header does not describe KEYS, ARGV and Reply', () => {
    writeFileSync(join(dir, 'main.lua'), '--[[ KEYS none, Reply 1 ]]\nreturn 1');
    assert.throws(() => loadScript('main', dir), {
      code: 'SLUICE_SCRIPT_INVALID',
      message: /main\.lua: .*ARGV/,
    });
  });

  it('reports a missing include and a circular include', () => {
    script('--- @include "gone"');
    assert.throws(() => loadScript('main', dir), {
      code: 'SLUICE_SCRIPT_INVALID',
      message: /gone\.lua: ENOENT/,
    });
    include('x', '--- @include "y"');
    include('y', '--- @include "x"');
    script('--- @include "x"');
    assert.throws(() => loadScript('main', dir), { message: /include "x" includes itself/ });
  });

  it('loads every script in lua/, and each has a name of its own', () => {
    const files = globSync('**/*.lua', { cwd: LUA_DIRECTORY, exclude: ['include/**'] });
    const names = files.map((file) => basename(file, '.lua'));
    assert.ok(names.length >= 5);
    assert.deepEqual(names, [...new Set(names)]);
    for (const name of names) loadScript(name);
  });
});
