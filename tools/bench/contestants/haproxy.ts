/** Starts HAProxy as a contestant of the proxy benchmark. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import type { Running, Setting } from '../contestant.ts';
import { WINDOW_SECONDS } from '../contestant.ts';
import { startServer } from '../process.ts';

/** Counts in a stick table. */
export async function startHaproxy(setting: Setting): Promise<Running> {
  const window = `${WINDOW_SECONDS}s`;
  const rules =
    setting.counters === undefined
      ? ''
      : `stick-table type string len 64 size 1m expire ${window} store http_req_rate(${window})
  http-request track-sc0 req.hdr(x-api-key)
  http-request deny deny_status 429 if { sc_http_req_rate(0) gt ${setting.limit} }`;
  const port = await freePort();
  const config = join(setting.dir, 'haproxy.cfg');
  writeFileSync(
    config,
    `global
  nbthread 1
  maxconn 8192

defaults
  mode http
  option http-keep-alive
  http-reuse always
  timeout connect 2s
  timeout client 300s
  timeout server 30s
  timeout http-keep-alive 300s

frontend in
  bind 127.0.0.1:${port}
  ${rules}
  option forwardfor
  default_backend out

backend out
  server one 127.0.0.1:${setting.upstream.port} pool-max-conn 256
`,
  );
  return await startServer(requireServer('haproxy'), ['-db', '-f', config], port);
}
