/** Asks the name servers whether a name really does not exist. */
import { Resolver } from 'node:dns/promises';
import { readFile } from 'node:fs/promises';

/** A miss is the answer that a name does not exist, or has no records of the requested type. */
const MISS_CODES: ReadonlySet<unknown> = new Set(['ENOTFOUND', 'ENODATA']);
/** The time that each name server gets for its answer. */
const QUERY_TIMEOUT_MS = 1_000;

/** Returns whether a lookup has failed because it found no such name, or no such records. */
export function isMiss(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && 'code' in error && MISS_CODES.has(error.code);
}

/**
 * Returns whether a name server confirms a miss. The system resolver is not proof: if another
 * source follows `dns` in nsswitch.conf, such as `myhostname`, glibc reports an outage as a miss.
 */
export async function confirmMiss(miss: NodeJS.ErrnoException): Promise<boolean> {
  const isFromSystem = miss.syscall === 'getaddrinfo' && 'hostname' in miss;
  if (!isFromSystem) return true;

  const names = await fullNamesOf(String(miss.hostname));
  const resolver = new Resolver({ timeout: QUERY_TIMEOUT_MS, tries: 1 });
  const queries = names.flatMap((name) => [resolver.resolve4(name), resolver.resolve6(name)]);
  const answers = await Promise.allSettled(queries);
  return answers.every((answer) => answer.status === 'rejected' && isMiss(answer.reason));
}

/**
 * Returns the names that a name may stand for.
 *
 * A `Resolver` ignores search domains, and Node.js has no function that returns them, so this reads
 * them from the file. Without them, users with short names would suffer, such as `api` in
 * Kubernetes. A name server can deny that `api` exists while it fails for the full name, and the
 * upstream would then lose all of its addresses during an outage of DNS.
 */
async function fullNamesOf(name: string): Promise<readonly string[]> {
  if (name.endsWith('.')) return [name];

  // A system without this file has no search domains. In the file, the last list counts.
  const settings = await readFile('/etc/resolv.conf', 'utf8').catch(() => '');
  const list = [...settings.matchAll(/^(?:search|domain)[ \t]([^#;\n]*)/gm)].at(-1)?.[1] ?? '';
  const domains = list.split(/\s+/).filter((domain) => domain !== '' && domain !== '.');
  const expanded = domains.map((domain) => `${name}.${domain}`);
  // Some name servers, such as systemd-resolved, fail each query for a name without a dot.
  return name.includes('.') || expanded.length === 0 ? [name, ...expanded] : expanded;
}
