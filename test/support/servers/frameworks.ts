/**
 * Starts the applications in test/support/servers/frameworks. `/login` responds with the text `login`, and
 * `/credentials` with a JSON list of the credentials that the framework finds: the X-Api-Key and
 * Authorization headers, the cookie `sid` and the query parameter `api_key`. `/user` responds with
 * a JSON list of the `username` in the body. Rails also has `/users/:id`, and Express has
 * `/site/robots.txt` and `/site/:page`. Other paths do not exist.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { respondsOk, startReadyServer } from './ready-server.ts';
import { requireServer } from './servers.ts';

const SOURCES = fileURLToPath(new URL('./frameworks', import.meta.url));
const source = (name: string): string => join(SOURCES, name);

/** Compiles the application into `dir` if necessary. PORT in an argument stands for the port. */
type Command = (dir: string) => readonly [program: string, ...args: string[]];

const COMMANDS = {
  Express: () => [process.execPath, source('express.js')],
  Node: () => [process.execPath, source('node.js')],
  PHP: () => [requireServer('php'), '-S', '127.0.0.1:PORT', source('app.php')],
  Symfony: () => {
    requireServer('symfony');
    return [requireServer('php'), '-S', '127.0.0.1:PORT', source('symfony.php')];
  },
  Rails: () => {
    requireServer('rails');
    return [requireServer('ruby'), source('rails.rb')];
  },
  Go: (dir) => {
    const program = join(dir, 'app');
    execFileSync(requireServer('go'), ['build', '-o', program, source('app.go')], { cwd: dir });
    return [program];
  },
  WSGI: () => [requireServer('python3'), source('app.py')],
  Tomcat: (dir) => {
    const classes = `${requireServer('tomcat')}:${requireServer('jakarta-annotation-api')}`;
    const compiler = [
      '-cp',
      requireServer('java-compiler'),
      'org.eclipse.jdt.internal.compiler.batch.Main',
    ];
    const java = requireServer('java');
    execFileSync(java, [
      ...compiler,
      '-nowarn',
      '-17',
      '-proc:none',
      '-cp',
      classes,
      '-d',
      dir,
      source('App.java'),
    ]);
    return [java, '-cp', `${classes}:${dir}`, 'App', dir];
  },
} as const satisfies Readonly<Record<string, Command>>;

export type FrameworkName = keyof typeof COMMANDS;
export const FRAMEWORKS = Object.keys(COMMANDS) as readonly FrameworkName[];

export interface Framework extends AsyncDisposable {
  readonly port: number;
}

export async function startFramework(name: FrameworkName): Promise<Framework> {
  const dir = temporaryFolder('framework');
  const [program, ...args] = COMMANDS[name](dir);
  const port = await freePort();
  const server = await startReadyServer({
    name,
    program,
    args: args.map((arg) => arg.replace(/\bPORT$/, String(port))),
    dir,
    env: { PORT: String(port) },
    ready: () => respondsOk(`http://127.0.0.1:${port}/login`),
  });
  return { port, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
}
