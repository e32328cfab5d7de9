/** Starts the contestants. `/bulk/` leads to the origin, and other paths to the small upstream. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { KeyPair } from '../../../test/support/inputs/certificates.ts';
import { startAsChildProcess } from '../../../test/support/instances/gateway-process.ts';
import { freePort } from '../../../test/support/machine/free-port.ts';
import { requireServer } from '../../../test/support/servers/servers.ts';
import { startServer } from '../process.ts';
import type { Scenario } from './scenarios.ts';

/** The servers and files that all proxies share. */
export interface Surroundings {
  readonly dir: string;
  readonly certificate: KeyPair;
  readonly redisPort: number;
  readonly originPort: number;
  readonly originHttp2Port: number;
  readonly smallPort: number;
}

/** A proxy that does all its work in one process. */
export interface RunningProxy {
  readonly pid: number;
  readonly transferPort: number;
  /** Accepts HTTP/1.1, with TLS if the transfers use TLS. */
  readonly visitorPort: number;
  stop(): Promise<unknown>;
}

/** Starts nginx without a rate limit, and with its default buffers. */
export async function startNginx(
  { dir: parent, certificate, originPort, smallPort }: Surroundings,
  protocol: Scenario['protocol'],
): Promise<RunningProxy> {
  const dir = mkdtempSync(join(parent, 'nginx-'));
  const plainPort = await freePort();
  const tlsPort = await freePort();
  const http2Port = await freePort();
  const file = join(dir, 'nginx.conf');
  writeFileSync(
    file,
    `daemon off;
    master_process off;
    pid ${dir}/pid;
    events { worker_connections 9000; }
    http {
      access_log off;
      keepalive_requests 100000;
      client_max_body_size 0;
      client_body_temp_path ${dir};
      proxy_temp_path ${dir};
      proxy_http_version 1.1;
      proxy_request_buffering off;
      proxy_max_temp_file_size 0;
      upstream small { server 127.0.0.1:${smallPort}; keepalive 16; }
      upstream bulk { server 127.0.0.1:${originPort}; keepalive 1000; }
      server {
        listen 127.0.0.1:${plainPort} backlog=4096;
        listen 127.0.0.1:${tlsPort} backlog=4096 ssl;
        listen 127.0.0.1:${http2Port} backlog=4096 http2;
        ssl_certificate ${certificate.cert};
        ssl_certificate_key ${certificate.key};
        ssl_protocols TLSv1.3;
        location /bulk/ {
          proxy_pass http://bulk;
          proxy_set_header Upgrade $http_upgrade;
          proxy_set_header Connection $http_connection;
        }
        location / {
          proxy_pass http://small;
          proxy_set_header Connection "";
        }
      }
    }`,
  );
  const args = ['-e', 'stderr', '-c', file];
  const { pids, stop } = await startServer(requireServer('nginx'), args, plainPort);
  const [pid] = pids;
  if (pid === undefined) throw new Error('nginx has no process');
  const visitorPort = protocol === 'tls' ? tlsPort : plainPort;
  return { pid, visitorPort, transferPort: protocol === 'http2' ? http2Port : visitorPort, stop };
}

/** Starts the Sluice of a checkout, with a limit in Redis that no client reaches. */
export async function startSluice(
  { certificate, redisPort, originPort, originHttp2Port, smallPort }: Surroundings,
  protocol: Scenario['protocol'],
  checkout: string,
): Promise<RunningProxy> {
  const http2 = protocol === 'http2-upstream';
  const certificates = [{ cert: certificate.cert, key: certificate.key }];
  const gateway = await startAsChildProcess({
    env: { NODE_ENV: 'production', SLUICE_WARM_UP: 'off' },
    program: [process.execPath, join(checkout, 'bin/sluice.cjs')],
    config: {
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      ...(protocol === 'tls' ? { tls: { certificates } } : {}),
      log: { level: 'warn', access: 'off' },
      server: { headersTimeout: '60s' },
      redis: { url: `redis://127.0.0.1:${redisPort}` },
      upstreams: {
        bulk: { servers: [`http://127.0.0.1:${http2 ? originHttp2Port : originPort}`], http2 },
        small: { servers: [`http://127.0.0.1:${smallPort}`] },
      },
      routes: [
        { match: { path: '/bulk/*' }, upstream: 'bulk', limits: ['bulk'] },
        { upstream: 'small', limits: ['per-client'] },
      ],
      limits: {
        'per-client': { key: 'ip', rate: '1000/1m', sharing: 'redis' },
        bulk: { key: 'ip', rate: '1000000/1m', sharing: 'redis' },
      },
    },
  });
  const { pid, port } = gateway;
  return { pid, transferPort: port, visitorPort: port, stop: () => gateway.stop() };
}
