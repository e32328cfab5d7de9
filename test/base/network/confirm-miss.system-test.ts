/** When a name counts as gone, with a resolver that reports each outage as an unknown name. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { it } from 'node:test';
import { promisify } from 'node:util';
import { DnsServer, NAME_SERVER, usingNameServer } from '../../support/stand-ins/dns-server.ts';

/** Looks up each argument four times, and prints the names that are gone. */
const PROGRAM = `
  import { lookup } from 'node:dns/promises';
  import { LookupHistory } from './src/base/network/lookup-history.ts';
  import { VirtualClock } from './src/base/virtual-clock.ts';

  for (const name of process.argv.slice(1)) {
    const clock = new VirtualClock();
    const history = new LookupHistory(clock);
    for (let i = 0; i < 4; i++) {
      await Promise.allSettled([history.record(() => lookup(name))]);
      await clock.advance(5_000);
    }
    if (history.isGone) console.log(name);
  }`;

it('a name is gone only if a name server confirms it, also in the search domains', async (t) => {
  const dns = await DnsServer.start(NAME_SERVER);
  t.after(() => dns.stop());
  for (const name of ['app.test', 'app.svc.test', 'app.shop.svc.test', 'old'])
    dns.failing.add(name);
  dns.records.set('empty.test', []);
  const kept = ['app.test', 'app.test.', 'app', 'app.shop'];
  const gone = ['old.test', 'old.test.', 'old', 'old.shop', 'empty.test'];

  const [command = '', ...prefix] = usingNameServer(t, NAME_SERVER, {
    search: 'other.test svc.test',
    // A second `files` has the effect of `myhostname`, and needs no package.
    sources: 'files dns files',
  });
  const node = [process.execPath, '--input-type=module', '--eval', PROGRAM];
  const { stdout } = await promisify(execFile)(command, [...prefix, ...node, ...kept, ...gone]);
  assert.deepEqual(stdout.trim().split('\n'), gone);
});
