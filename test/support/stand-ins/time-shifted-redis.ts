/**
 * Lets a real Redis run at another date. Sluice reads the clock of Redis only with `TIME` in its
 * scripts, and sets only relative expiries. This relay adds an offset to `TIME` in each script.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer } from 'node:net';

export interface TimeShiftedRedis extends AsyncDisposable {
  /** `redis://127.0.0.1:PORT` */
  readonly url: string;
}

/** A command in the protocol of Redis. Its strings have one character for each byte. */
interface ParsedCommand {
  readonly words: readonly string[];
  readonly length: number;
}

const READ_TIME = "redis.call('TIME')";

/** Relays to the Redis on `port` of 127.0.0.1, whose scripts see a time `offsetSeconds` later. */
export async function shiftTimeOfRedis(
  port: number,
  offsetSeconds: number,
): Promise<TimeShiftedRedis> {
  const addOffset = `function(time) return { time[1] + ${offsetSeconds}, time[2] } end`;
  const shiftedTime = `(${addOffset})(${READ_TIME})`;
  const shiftedShas = new Map<string, string>();

  const shift = (words: readonly string[]): readonly string[] => {
    const [name = '', script = '', ...rest] = words;
    if (name.toUpperCase() === 'EVALSHA') return [name, shiftedShas.get(script) ?? script, ...rest];
    if (name.toUpperCase() !== 'EVAL') return words;

    const shifted = script.replaceAll(READ_TIME, shiftedTime);
    shiftedShas.set(shaOf(script), shaOf(shifted));
    return [name, shifted, ...rest];
  };

  const clients = new Set<Socket>();
  const server = createServer({ noDelay: true }, (client) => {
    const redis = connect({ port, host: '127.0.0.1', noDelay: true });
    clients.add(client);
    redis.pipe(client);
    redis.on('error', () => client.destroy());
    client.on('error', () => client.destroy());
    client.on('close', () => redis.destroy());

    let received = '';
    client.setEncoding('latin1').on('data', (bytes: string) => {
      received += bytes;
      for (let next = parseCommand(received); next; next = parseCommand(received)) {
        received = received.slice(next.length);
        redis.write(formatCommand(shift(next.words)), 'latin1');
      }
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');

  return {
    url: `redis://127.0.0.1:${(server.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      for (const client of clients) client.destroy();
      await server[Symbol.asyncDispose]();
    },
  };
}

/** Returns the first command, or undefined if it has not arrived completely. */
function parseCommand(received: string): ParsedCommand | undefined {
  let at = 0;
  /** Reads a line such as `*3` or `$4`. */
  const readCount = (): number | undefined => {
    const end = received.indexOf('\r\n', at);
    if (end === -1) return undefined;
    const count = Number(received.slice(at + 1, end));
    at = end + 2;
    return count;
  };

  const wordCount = readCount();
  if (wordCount === undefined) return undefined;

  const words: string[] = [];
  while (words.length < wordCount) {
    const length = readCount();
    if (length === undefined || at + length + 2 > received.length) return undefined;
    words.push(received.slice(at, at + length));
    at += length + 2;
  }
  return { words, length: at };
}

function formatCommand(words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
}

function shaOf(script: string): string {
  return createHash('sha1').update(script, 'latin1').digest('hex');
}
