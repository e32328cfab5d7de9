/** Starts an HAProxy for one test, with health checks for a list of servers. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { startReadyServer } from './ready-server.ts';
import { requireServer } from './servers.ts';

export interface BalancedServer {
  /** Requests with `X-Server: NAME` are sent to this server while it is up. */
  readonly name: string;
  readonly port: number;
  /** Port for health checks with `GET /readyz`. */
  readonly adminPort: number;
  /** Further parameters, such as `send-proxy-v2`. */
  readonly options?: string;
}

export interface Haproxy extends AsyncDisposable {
  readonly url: string;
  readonly port: number;
  /** HAProxy's statistics of a server. */
  stats(name: string): Promise<ServerStats>;
}

export interface ServerStats {
  readonly up: boolean;
  /** Requests in progress. */
  readonly current: number;
  readonly connectionErrors: number;
  readonly responseErrors: number;
}

/** Retries are disabled, so clients see every request that a server drops. */
export async function startHaproxy(
  servers: readonly BalancedServer[],
  checkEveryMs: number,
): Promise<Haproxy> {
  const dir = temporaryFolder('haproxy');
  const port = await freePort();
  const statsSocket = join(dir, 'stats');
  const config = join(dir, 'haproxy.cfg');
  const lines = servers.flatMap(({ name, port: to, adminPort, options = '' }) => [
    `  use-server ${name} if { req.hdr(x-server) ${name} }`,
    `  server ${name} 127.0.0.1:${to} check addr 127.0.0.1 port ${adminPort} ` +
      `inter ${checkEveryMs} fall 2 rise 1 init-addr none ${options}`,
  ]);
  writeFileSync(
    config,
    `global
  nbthread 1
  stats socket ${statsSocket} mode 600 level user

defaults
  mode http
  retries 0
  timeout connect 5s
  timeout client 60s
  timeout server 60s
  timeout check 2s

frontend in
  bind 127.0.0.1:${port}
  default_backend gateways

backend gateways
  balance roundrobin
  option httpchk GET /readyz
  http-check expect status 200
${lines.join('\n')}
`,
  );
  const server = await startReadyServer({
    name: 'haproxy',
    program: requireServer('haproxy'),
    args: ['-db', '-f', config],
    dir,
    ready: async () => (await runCommand(statsSocket, 'show info')) !== undefined,
  });
  return {
    url: `http://127.0.0.1:${port}`,
    port,
    stats: async (name) => statsOf((await runCommand(statsSocket, 'show stat')) ?? '', name),
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}

/** Sends a command to the runtime API. Resolves with undefined if HAProxy does not respond. */
async function runCommand(path: string, command: string): Promise<string | undefined> {
  const socket = connect(path);
  let text = '';
  socket.setEncoding('utf8').on('data', (piece: string) => {
    text += piece;
  });
  try {
    socket.end(`${command}\n`);
    await once(socket, 'close');
    return text === '' ? undefined : text;
  } catch {
    return undefined;
  } finally {
    socket.destroy();
  }
}

function statsOf(csv: string, name: string): ServerStats {
  const [header = '', ...rows] = csv.trim().split('\n');
  const names = header.replace(/^# /, '').split(',');
  const row = rows
    .map((line) => line.split(','))
    .find((cells) => cells[0] === 'gateways' && cells[1] === name);
  if (row === undefined) throw new Error(`haproxy has no server ${name}`);
  const cell = (column: string): string => row[names.indexOf(column)] ?? '';
  return {
    up: cell('status').startsWith('UP'),
    current: Number(cell('scur')),
    connectionErrors: Number(cell('econ')),
    responseErrors: Number(cell('eresp')),
  };
}
