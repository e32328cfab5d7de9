/** Generates load with wrk (HTTP/1.1) or h2load (HTTP/2). */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { RequestShape } from '../../test/support/inputs/request-shapes.ts';
import { formatTemplate, TINY_REQUEST } from '../../test/support/inputs/request-shapes.ts';
import { requireServer } from '../../test/support/servers/servers.ts';
import { TLS } from './negotiation.ts';

/** wrk has no options for TLS, but its OpenSSL reads this file, and then accepts nothing else. */
const OPENSSL_CONFIG = `openssl_conf = init
[init]
ssl_conf = ssl
[ssl]
system_default = pinned
[pinned]
MinProtocol = ${TLS.version}
Ciphersuites = ${TLS.cipher}
Groups = ${TLS.group}
`;

/** The requests that a load generator sends. */
export interface Load {
  /** An empty folder for temporary files. */
  readonly dir: string;
  /**
   * Requested in round-robin order. Over HTTP/1.1, the query is also the header x-api-key; over
   * HTTP/2, all have the same one.
   */
  readonly urls: readonly string[];
  readonly http2: boolean;
  readonly connections: number;
  /** The method, header and body over HTTP/1.1. By default, requests are tiny. */
  readonly request?: RequestShape;
  /** Requests per second over HTTP/1.1. By default, as many as possible are sent. */
  readonly rate: number | undefined;
}

/** What a load generator has measured. */
export interface LoadResult {
  readonly requests: number;
  readonly seconds: number;
  /** Responses with a status of 400 and above. */
  readonly denied: number;
  /** Failed connections and missing responses. */
  readonly failed: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** Sends a load with wrk, or with h2load for HTTP/2. Rejects if no request was answered. */
export async function runLoad(load: Load, seconds: number): Promise<LoadResult> {
  const list = join(load.dir, 'urls');
  writeFileSync(list, `${load.urls.join('\n')}\n`);
  const result = await (load.http2 ? runH2load(load, list, seconds) : runWrk(load, list, seconds));
  if (result.requests === 0) throw new Error(`${load.urls[0]} did not respond`);
  return result;
}

async function runWrk(
  { dir, urls, connections, rate, request = TINY_REQUEST }: Load,
  list: string,
  duration: number,
): Promise<LoadResult> {
  const pauseMs = rate === undefined ? 0 : Math.round((connections / rate) * 1_000);
  const opensslConfig = join(dir, 'openssl.cnf');
  writeFileSync(opensslConfig, OPENSSL_CONFIG);
  const env = { ...process.env, OPENSSL_CONF: opensslConfig };

  const [url = ''] = urls;
  const template = join(dir, 'request');
  writeFileSync(template, formatTemplate(request, new URL(url).host));

  const args = [
    '--threads=1',
    `--connections=${connections}`,
    `--duration=${duration}s`,
    `--script=${join(import.meta.dirname, 'load.lua')}`,
    url,
    '--',
    list,
    String(pauseMs),
    String(connections),
    template,
  ];
  const { stdout } = await promisify(execFile)(requireServer('wrk'), args, { env });
  const numbers = /^BENCH (.*)$/m.exec(stdout)?.[1]?.split(' ').map(Number) ?? [];
  const [requests = 0, microseconds = 0, denied = 0, failed = 0, p50 = 0, p99 = 0] = numbers;
  return {
    requests,
    seconds: microseconds / 1e6,
    denied,
    failed,
    p50Ms: p50 / 1e3,
    p99Ms: p99 / 1e3,
  };
}

async function runH2load(
  { dir, connections }: Load,
  list: string,
  seconds: number,
): Promise<LoadResult> {
  const log = join(dir, 'responses');
  writeFileSync(log, '');
  await promisify(execFile)(requireServer('h2load'), [
    `--clients=${connections}`,
    `--tls13-ciphers=${TLS.cipher}`,
    `--groups=${TLS.group}`,
    '--max-concurrent-streams=10',
    `--duration=${seconds}`,
    `--log-file=${log}`,
    `--input-file=${list}`,
    '--header=x-api-key: client',
  ]);
  // One line per request: start, status (-1 if it failed), microseconds.
  const rows = readFileSync(log, 'latin1').matchAll(/^\d+\t(-?\d+)\t(\d+)$/gm);
  const responses = Array.from(rows, ([, status, micros]) => ({
    status: Number(status),
    ms: Number(micros) / 1e3,
  }));
  const times = responses.map(({ ms }) => ms).sort((a, b) => a - b);
  return {
    requests: responses.length,
    seconds,
    denied: responses.filter(({ status }) => status >= 400).length,
    failed: responses.filter(({ status }) => status < 0).length,
    p50Ms: times[Math.floor(times.length * 0.5)] ?? 0,
    p99Ms: times[Math.floor(times.length * 0.99)] ?? 0,
  };
}
