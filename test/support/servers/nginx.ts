/** Runs a real nginx for a test. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { HttpConnection } from '../clients/http.ts';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { startReadyServer } from './ready-server.ts';
import { requireServer } from './servers.ts';

export interface Nginx extends AsyncDisposable {
  readonly port: number;
}

/**
 * Starts nginx, and sends it no request.
 *
 * @param http the content of the `http` block, in which `listen 80` stands for a free port
 * @param files the content of files, by their path relative to the configuration
 */
export async function startNginx(
  http: string,
  files: Readonly<Record<string, string>> = {},
): Promise<Nginx> {
  const dir = temporaryFolder('nginx');
  const port = await freePort();
  const tempPaths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${name};`,
  );
  const config = `daemon off; master_process off; pid pid; error_log stderr; events {}
    http {
      access_log off; ${tempPaths.join(' ')}
      ${http.replaceAll(/listen 80\b/g, `listen 127.0.0.1:${port}`)}
    }`;
  for (const [name, text] of Object.entries({ ...files, 'nginx.conf': config })) {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    writeFileSync(join(dir, name), text);
  }

  const server = await startReadyServer({
    name: 'nginx',
    program: requireServer('nginx'),
    args: ['-p', dir, '-c', 'nginx.conf', '-e', 'stderr'],
    dir,
    async ready() {
      await using _connection = await HttpConnection.open(port);
      return true;
    },
  });
  return { ...server, port };
}
