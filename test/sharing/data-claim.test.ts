/** Instances in one directory find their own files, and leave the files of others alone. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { Server, Socket } from 'node:net';
import { join } from 'node:path';
import { beforeEach, describe, it } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { machineAddresses } from '../../src/base/network/interfaces.ts';
import { systemRandom } from '../../src/base/random.ts';
import { DataFile } from '../../src/sharing/data-file.ts';
import { isLocked, lockFile } from '../../src/sharing/data-lock.ts';
import type { DataOwner } from '../../src/sharing/data-owner.ts';
import { DataStatus } from '../../src/sharing/data-status.ts';
import { withoutLinux } from '../support/machine/machine.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';

describe('instances in one directory', () => {
  let home: string;
  let directory: string;
  beforeEach(() => {
    home = temporaryFolder('home');
    directory = join(home, 'sluice-data');
    for (const name of ['a.yaml', 'b.yaml']) writeFileSync(join(home, name), '');
  });

  /** Starts an instance whose items are strings. */
  async function start(port: number, differences: Partial<DataOwner> = {}, isDefault = true) {
    const address = `127.0.0.1:${port}`;
    const owner = { config: '../a.yaml', address, isVariable: false, ...differences };
    const items = new Set<string>();
    const file = new DataFile<string>(
      {
        directory,
        name: `records-${port}`,
        isRequired: true,
        clock: systemClock,
        logger: silentLogger,
        errors: errorLogOf(silentLogger),
        status: new DataStatus(),
        dataUse: { owner, isDefault, mayHaveLongCounters: () => false, random: systemRandom },
      },
      {
        name: 'records',
        isWellFormed: (json) => typeof json === 'string',
        read: () => items,
        async restore(loaded) {
          for (const item of loaded) items.add(item);
        },
        needsFile: async () => items.size > 0,
      },
    );
    await file.start();
    return {
      items: () => [...items].sort(),
      add(item: string) {
        items.add(item);
        return file.save();
      },
      stop: () => file.close(),
    };
  }

  /** Starts and stops an instance, and returns the items that it has found. */
  async function visit(item: string, ...settings: Parameters<typeof start>): Promise<string[]> {
    const instance = await start(...settings);
    const found = instance.items();
    assert.equal(await instance.add(item), undefined);
    await instance.stop();
    return found;
  }

  const on = (host = '') => ({ isVariable: true, address: `${host}:1`, listen: `${host}:2` });
  const elsewhere = Array.from({ length: 20 }, (_, n) => `203.0.113.${n + 1}`).filter(
    (host) => !machineAddresses().some((own) => own.host === host),
  );

  it('take their file to a new port, and leave no copy', async () => {
    await visit('first', 1);
    assert.deepEqual(await visit('second', 2), ['first']);
    assert.deepEqual(await visit('third', 1), ['first', 'second']);
    assert.deepEqual(readdirSync(directory), ['records-1']);
  });

  for (const [title, port, owner] of [
    ['another configuration file', 2, { config: '../b.yaml' }],
    ['another configuration file and the same port', 1, { config: '../b.yaml' }],
    ['other flags', 2, { isVariable: true }],
    ['the same port on another local address', 1, { isVariable: true, address: '127.0.0.2:1' }],
  ] as const) {
    it(`do not take the file of a stopped neighbor with ${title}`, async () => {
      await visit('a', 1);
      assert.deepEqual(await visit('b', port, owner), []);
      assert.deepEqual(await visit('a', 1), ['a']);
      assert.deepEqual(await visit('b', port, owner), ['b']);
    });
  }

  it('keep their file if their IP address changes', async () => {
    await visit('a', 1, on(elsewhere[0]));
    assert.deepEqual(await visit('b', 1, on(elsewhere[1])), ['a']);
    assert.deepEqual(await visit('c', 1, on('127.0.0.1')), ['a', 'b']);
    assert.deepEqual(await visit('d', 1, on('0.0.0.0')), ['a', 'b', 'c']);
    assert.deepEqual(await visit('e', 1, on('127.0.0.1')), ['a', 'b', 'c', 'd']);
    assert.deepEqual(await visit('f', 1, on(elsewhere[0])), ['a', 'b', 'c', 'd', 'e']);
    assert.deepEqual(readdirSync(directory), ['records-1']);
  });

  it('keep their file if they start on a new IP address before they stop on the old one', async () => {
    const old = await start(1, on(elsewhere[0]));
    await old.add('a');
    const successor = await start(1, on(elsewhere[1]));
    assert.match(String(await successor.add('b')), /another running instance/);
    await old.stop();
    assert.equal(await successor.add('c'), undefined);
    await successor.stop();
    assert.deepEqual(await visit('d', 1, on(elsewhere[2])), ['a', 'b', 'c']);
  });

  it('do not take the file of a running neighbor with their port on another IP address', async () => {
    const other = { isVariable: true, address: '127.0.0.2:1' };
    const running = await start(1);
    await running.add('a');
    assert.deepEqual(await visit('b', 1, other), []);
    await running.stop();
    assert.deepEqual([await visit('b', 1, other), await visit('a', 1)], [['b'], ['a']]);
  });

  it('keep their files if they swap their ports', async () => {
    const b = { config: '../b.yaml' };
    await visit('a', 1);
    await visit('b', 2, b);
    assert.deepEqual([await visit('a', 2), await visit('b', 1, b)], [['a'], ['b']]);
    assert.deepEqual([await visit('a', 2), await visit('b', 1, b)], [['a'], ['b']]);
  });

  it('keep their file if a flag changes only the admin port', async () => {
    const flags = { isVariable: true, listen: '0.0.0.0:80' };
    await visit('a', 1, flags);
    assert.deepEqual(await visit('a', 2, flags), ['a']);
  });

  it('keep their file if the configuration file is renamed or moved', async () => {
    await visit('a', 1);
    rmSync(join(home, 'a.yaml'));
    assert.deepEqual(await visit('a', 1, { config: '../b.yaml' }), ['a']);
    assert.deepEqual(await visit('a', 1, { config: '../release-2/b.yaml' }), ['a']);
  });

  it('share the file of their port in turn if both name the directory', async () => {
    await visit('a', 1, {}, false);
    assert.deepEqual(await visit('a', 1, { config: '../b.yaml' }, false), ['a']);
  });

  it('use a file without an owner only if it has their port', async () => {
    mkdirSync(directory);
    writeFileSync(join(directory, 'records-1'), '["sluice records 1",1]\n["old"]\n"end"\n');
    assert.deepEqual(await visit('b', 2), []);
    assert.deepEqual(await visit('a', 1), ['old']);
  });

  it('do not take the file of a running instance with the same configuration file', async () => {
    const running = await start(1);
    await running.add('a');
    assert.deepEqual(await visit('b', 2), []);
    await running.stop();
    assert.deepEqual(await visit('a', 1), ['a']);
  });

  it('give a former file to only one of two that start at the same moment', async () => {
    await visit('a', 1);
    const both = await Promise.all([start(2), start(3)]);
    for (const instance of both) await instance.stop();
    assert.deepEqual(
      both.flatMap(({ items }) => items()),
      ['a'],
    );
  });

  it('with the same settings write one after the other, and lose nothing', async () => {
    const old = await start(1);
    await old.add('a');
    const successor = await start(1);
    assert.match(String(await successor.add('b')), /another running instance uses this file/);
    await old.add('c');
    await old.stop();

    assert.equal(await successor.add('d'), undefined);
    await successor.stop();
    assert.deepEqual(await visit('a', 1), ['a', 'b', 'c', 'd']);
  });
});

describe('the lock of a file', () => {
  async function contend(directory: string): Promise<void> {
    const path = join(directory, 'records-1');
    const attempts = Array.from({ length: 3 }, () => lockFile(path, systemClock, systemRandom));
    const [lock, ...others] = (await Promise.all(attempts)).filter((each) => each !== undefined);
    assert.deepEqual([others, await isLocked(path), await isLocked(`${path}0`)], [[], true, false]);

    await lock?.[Symbol.asyncDispose]();
    assert.deepEqual(readdirSync(directory), []);
  }

  it('goes to one of several contenders', () => contend(temporaryFolder('data')));

  it('works if the path is too long for a socket', { skip: withoutLinux }, async () => {
    const directory = join(temporaryFolder('data'), 'long'.repeat(40));
    mkdirSync(directory);
    await contend(directory);
  });

  // A socket refuses connections between `bind` and `listen`. A contender that connects just then
  // takes it for the remains of a crash, and removes it at any later moment.
  for (const moment of ['before chmod', 'after chmod', 'after the lock is granted']) {
    it(`has one holder if a contender removes a new socket ${moment}`, async (t) => {
      const directory = temporaryFolder('data');
      const path = join(directory, 'records-1');
      let boundPath = '';
      const removeSocket = () => rmSync(boundPath, { force: true });

      // This method of Node.js calls `bind` and `listen`. Its caller then applies `writableAll`.
      const prototype = Server.prototype as Server & { _listen2(...args: unknown[]): void };
      const { _listen2: bindAndListen } = prototype;
      function bindAndLoseSocket(this: Server, ...args: unknown[]): void {
        bindAndListen.apply(this, args);
        boundPath = String(args[0]);
        if (moment === 'before chmod') removeSocket();
        if (moment === 'after chmod') this.once('listening', removeSocket);
      }
      t.mock.method(prototype, '_listen2', bindAndLoseSocket, { times: 1 });

      {
        await using lock = await lockFile(path, systemClock, systemRandom);
        assert.ok(lock);
        assert.ok(boundPath.startsWith(directory));
        removeSocket();
        assert.equal(await isLocked(path), true);
      }
      assert.deepEqual(readdirSync(directory), []);
    });
  }

  it('is granted if no socket can be created', async () => {
    const path = join(temporaryFolder('data'), 'missing/records-1');
    await using lock = await lockFile(path, systemClock, systemRandom);
    assert.ok(lock);
  });

  it('does not take a bug for a failure of the system', async (t) => {
    const path = join(temporaryFolder('data'), 'records-1');
    const bug = () => {
      throw new ReferenceError('Example is not defined');
    };

    t.mock.method(Server.prototype, 'listen', bug, { times: 1 });
    await assert.rejects(lockFile(path, systemClock, systemRandom), ReferenceError);

    await using _lock = await lockFile(path, systemClock, systemRandom);
    t.mock.method(Socket.prototype, 'connect', bug, { times: 1 });
    await assert.rejects(isLocked(path), ReferenceError);
  });
});
