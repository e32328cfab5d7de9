/** Starts nginx as a contestant of the proxy benchmark. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import type { Running, Setting, Upstream } from '../contestant.ts';
import { README_RATES, WINDOW_SECONDS } from '../contestant.ts';
import { PROBE_PATH, TLS } from '../negotiation.ts';
import { startServer } from '../process.ts';

const CHECK_IN_LUA = 'access_by_lua_block { limiter:check(ngx.var.http_x_api_key) }';

/** The counterparts of the fields in the access log of Sluice. */
const LOG_FORMAT = JSON.stringify({
  level: 'info',
  time: '$time_iso8601',
  route: '$proxy_host',
  method: '$request_method',
  host: '$host',
  path: '$uri',
  status: '$status',
  outcome: '$limit_req_status',
  client: '$remote_addr',
  clientKey: '$http_x_api_key',
  upstream: '$proxy_host',
  durationMs: '$request_time',
  upstreamMs: '$upstream_response_time',
  bytesIn: '$request_length',
  bytesOut: '$bytes_sent',
  msg: 'request',
});

/** What the upstream tells `assertNegotiated` about a request. */
const RECEIVED = '{"protocol":"$server_protocol","requestsOnConnection":$connection_requests}';

/** Counts in memory with `limit_req`, and in Redis with Lua. */
export async function startNginx(setting: Setting): Promise<Running> {
  const {
    dir,
    upstream,
    certificate,
    counters,
    http2,
    tls,
    accessLog = false,
    forwardAuth,
  } = setting;
  // This version accepts HTTP/2 without TLS only on a port of its own.
  const port = await freePort();
  const loadPort = await freePort();
  const running = await runNginx(
    dir,
    port,
    `
    ${tls ? `ssl_certificate ${certificate.cert}; ssl_certificate_key ${certificate.key};` : ''}
    ssl_protocols ${TLS.version};
    log_format json escape=json '${LOG_FORMAT}';
    ${counters === 'local' ? limitReq(setting) : ''}
    ${counters === 'redis' ? lua(setting) : ''}
    ${upstreamBlock('backend', upstream.port)}
    ${forwardAuth === undefined ? '' : upstreamBlock('sluice', forwardAuth)}
    server {
      ${forwardAuth === undefined ? '' : AUTH_REQUEST}
      ${accessLog ? `access_log ${dir}/access.log json buffer=64k flush=1s;` : ''}
      listen 127.0.0.1:${port};
      listen 127.0.0.1:${loadPort} backlog=4096 ${tls ? 'ssl' : ''} ${http2 ? 'http2' : ''};
      location / {
        ${counters === 'redis' ? CHECK_IN_LUA : ''}
        proxy_pass http://backend;
        proxy_http_version 1.1;
        proxy_set_header Connection "";
        proxy_set_header Host $host;
        proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        # Responses of 64 KiB take half the CPU time that they take with the default,
        # 8 buffers of 4 KiB.
        proxy_buffers 4 64k;
        proxy_busy_buffers_size 128k;
        # With the default, 16 KiB, larger requests are written to files.
        client_body_buffer_size 64k;
      }
    }`,
    counters === 'redis'
      ? `load_module ${requireServer('nginx-lua').replace('ngx_http_lua', 'ndk_http')};
         load_module ${requireServer('nginx-lua')};`
      : '',
  );
  return { ...running, origin: `${tls ? 'https' : 'http'}://127.0.0.1:${loadPort}` };
}

const AUTH_REQUEST = `
  auth_request /_sluice;
  location = /_sluice {
    internal;
    auth_request off;
    proxy_pass http://sluice/v1/check?deniedStatus=403;
    proxy_http_version 1.1;
    proxy_set_header Connection "";
    proxy_set_header Host localhost;
    proxy_pass_request_body off;
    proxy_set_header Content-Length "";
    proxy_set_header X-Forwarded-Method $request_method;
    proxy_set_header X-Forwarded-Host $host;
    proxy_set_header X-Forwarded-Uri $request_uri;
    proxy_set_header X-Forwarded-For $remote_addr;
  }`;

/** Configures a leaky bucket. Supports rates from 1 per minute and bursts up to 10 million. */
function limitReq({ limit, burst = limit, windowSeconds = WINDOW_SECONDS }: Setting): string {
  const perMinute = Math.min(1_000_000, Math.max(1, Math.round((limit * 60) / windowSeconds)));
  return `
    limit_req_zone $http_x_api_key zone=keys:64m rate=${perMinute}r/m;
    limit_req_status 429;
    limit_req_log_level info;
    limit_req zone=keys burst=${Math.min(burst, 10_000_000)} nodelay;`;
}

function lua({ redisPort, limit, twoLimits = false }: Setting): string {
  const folder = import.meta.dirname;
  const { perKey, perAddress } = README_RATES;
  const limits = twoLimits ? `limit = ${perKey}, per_address = ${perAddress}` : `limit = ${limit}`;
  return `
    ${twoLimits ? 'set_real_ip_from 127.0.0.1; real_ip_header X-Forwarded-For;' : ''}
    lua_package_path "${folder}/?.lua;/usr/share/lua/5.1/?.lua;;";
    lua_shared_dict denials 10m;
    init_by_lua_block {
      limiter = require("${twoLimits ? 'two-limits' : 'limiter'}").new({
        script = "${folder}/${twoLimits ? 'two-limits' : 'sliding-window'}.redis.lua",
        port = ${redisPort}, ${limits}, pool = 1024,
      })
    }`;
}

/**
 * The upstream of all proxies. Responds at once with 200 and a small body, or with 64 KiB for
 * `/64k`.
 */
export async function startNginxUpstream(dir: string): Promise<Upstream> {
  const port = await freePort();
  const http2Port = await freePort();
  writeFileSync(join(dir, '64k'), 'x'.repeat(65_536));
  const running = await runNginx(
    dir,
    port,
    `
    sendfile on;
    server {
      listen 127.0.0.1:${port} backlog=4096;
      listen 127.0.0.1:${http2Port} http2;
      default_type text/plain;
      location / { return 200 "hello from upstream\\n"; }
      location = ${PROBE_PATH} { return 200 '${RECEIVED}'; }
      location = /64k { root ${dir}; }
    }`,
  );
  return { ...running, http2Port };
}

async function runNginx(dir: string, port: number, http: string, modules = ''): Promise<Running> {
  mkdirSync(join(dir, 'logs'), { recursive: true });
  const config = join(dir, 'nginx.conf');
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${dir}/${name};`,
  );
  writeFileSync(
    config,
    `
    ${modules}
    ${process.getuid?.() === 0 ? 'user root;' : ''}
    daemon off;
    worker_processes 1;
    pid ${dir}/nginx.pid;
    error_log stderr warn;
    events { worker_connections 8192; }
    http {
      access_log off;
      tcp_nodelay on;
      # With the default, 1 KiB, the header of a browser needs a second buffer.
      client_header_buffer_size 4k;
      keepalive_timeout 300s;
      keepalive_requests 1000000000;
      ${temporary.join(' ')}
      ${http}
    }\n`,
  );
  return await startServer(requireServer('nginx'), ['-p', dir, '-c', config], port);
}

/** An upstream on loopback whose connections stay open for a whole benchmark. */
function upstreamBlock(name: string, port: number): string {
  const keepAlive = 'keepalive 1024; keepalive_requests 1000000000;';
  return `upstream ${name} { server 127.0.0.1:${port}; ${keepAlive} }`;
}
