/** Sends single commands to the Redis servers and sentinels of tests. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { Redis } from 'ioredis';
import { PATIENCE_MS } from '../time/patience.ts';
import { requireServer } from './servers.ts';

/**
 * Returns the output of `redis-cli ARGS`, without the last line break. Rejects if the server
 * replies with an error, cannot be reached, or does not reply within `PATIENCE_MS`.
 *
 * Tests poll with this function, and a process costs much more CPU time than a connection. The real
 * program therefore runs only if `args` start with one of its options, such as `--scan` or `-a`.
 */
export async function redisCli(port: number, args: readonly string[]): Promise<string> {
  const [command = '', ...commandArgs] = args;
  if (command.startsWith('-')) return runProgram(port, args);

  const reply = await sendCommand(port, command, commandArgs);
  // The reports of commands such as INFO and CLIENT LIST end with a line break.
  return typeof reply === 'string' ? withoutLastLineBreak(reply) : formatReply(reply);
}

/**
 * Like `redis-cli`, opens a connection for this command alone, and sends nothing else on it. Tests
 * count the connections and the commands of a server.
 */
async function sendCommand(port: number, command: string, args: string[]): Promise<unknown> {
  const client = new Redis(port, '127.0.0.1', {
    protocol: 2,
    enableReadyCheck: false,
    disableClientInfo: true,
    stringNumbers: true,
    retryStrategy: () => null,
    connectTimeout: PATIENCE_MS,
    commandTimeout: PATIENCE_MS,
  });
  // After an error of the socket, the command only reports that the connection is closed.
  const socketError = new Promise<never>((_resolve, reject) => client.on('error', reject));
  try {
    return await Promise.race([socketError, client.call(command, args)]);
  } finally {
    // `disconnect` would wait for the server to close its side, which a frozen server does not do.
    client.stream.destroy();
  }
}

/** Puts each element of an array on its own line. A null or an empty array is an empty line. */
function formatReply(reply: unknown): string {
  return Array.isArray(reply) ? reply.map(formatReply).join('\n') : String(reply ?? '');
}

async function runProgram(port: number, args: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(
    requireServer('redis-cli'),
    ['-h', '127.0.0.1', '-p', String(port), '-e', ...args],
    { timeout: PATIENCE_MS, maxBuffer: 64 * 1024 * 1024 },
  );
  return withoutLastLineBreak(stdout);
}

function withoutLastLineBreak(output: string): string {
  return output.replace(/\n$/, '');
}
