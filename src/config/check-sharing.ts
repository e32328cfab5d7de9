/**
 * Checks the `redis`, `etcd` and `peers` blocks, and whether the blocks for the sharing strategy of
 * each limit exist.
 */
import { isReplicated, SHARINGS, usesPeers } from '../core/sharings.ts';
import { formatRate } from '../core/units.ts';
import { isLoopback, isWildcard, socketPath } from './addresses.ts';
import { checkTlsFiles, checkUser } from './check-tls.ts';
import { sharingOf } from './config.ts';
import type { FileShape, LimitShape, PeersShape } from './schema.ts';
import type { Subject } from './subject.ts';
import { reporter } from './subject.ts';

type RedisShape = NonNullable<FileShape['redis']>;

/** Checks the nodes, the credentials and the TLS settings of the `redis` block. */
export function checkRedis(subject: Subject): void {
  const { redis } = subject.file;
  if (redis === undefined) return;

  checkClusterNodes(redis, subject);
  checkRedisCredentials(redis, subject);
  checkRedisTls(redis, subject);
}

/** All nodes of a cluster are reached in the same way, because they redirect to each other. */
function checkClusterNodes({ cluster = [] }: RedisShape, subject: Subject): void {
  const usesTls = cluster[0]?.tls;
  const login = cluster.find(({ password }) => password !== undefined);
  const { atValue } = reporter(subject, 'redis-cluster');

  for (const [index, url] of cluster.entries()) {
    const path = `redis/cluster/${index}`;
    if (socketPath(url.address.host) !== undefined) {
      atValue(path, 'Redis Cluster does not support Unix sockets', 'use redis://host:6379');
    }
    if (url.database) {
      atValue(path, 'Redis Cluster does not support databases', 'remove the database number');
    }
    if (url.tls !== usesTls) {
      const hint = 'use rediss:// for all nodes, or for none';
      atValue(path, 'some nodes use TLS and others do not', hint);
    }

    const isSameLogin = url.username === login?.username && url.password === login?.password;
    if (url.password !== undefined && !isSameLogin) {
      const hint = 'use the same credentials for all nodes';
      atValue(path, 'the credentials differ from those of another node', hint);
    }
  }
}

function checkRedisCredentials(redis: RedisShape, subject: Subject): void {
  checkUser('redis', redis, 'redis-credentials', subject);
  checkUser('redis/sentinel', redis.sentinel, 'redis-credentials', subject);

  const urls = [redis.url, ...(redis.cluster ?? [])];
  if (urls.every((url) => url?.password === undefined)) return;

  for (const key of ['username', 'password'] as const) {
    if (redis[key] === undefined) continue;
    const message = `the URL has credentials, but redis.${key} is set, too`;
    const hint = 'set the credentials in one place';
    reporter(subject, 'redis-credentials').atKey(`redis/${key}`, message, hint);
  }
}

function checkRedisTls({ tls, url, cluster }: RedisShape, subject: Subject): void {
  if (tls === undefined) return;

  // Sentinels have no URLs, so only the block decides whether they use TLS.
  const firstUrl = url ?? cluster?.[0];
  if (firstUrl !== undefined && !firstUrl.tls) {
    const message = 'the tls block has no effect: the URL does not use TLS';
    reporter(subject, 'redis-tls').atKey('redis/tls', message, 'use rediss://');
  }
  checkTlsFiles('redis', tls, 'redis-tls', subject);
}

/** Checks the credentials and the TLS settings of the `etcd` block. */
export function checkEtcd(subject: Subject): void {
  const { etcd } = subject.file;
  if (etcd === undefined) return;
  checkUser('etcd', etcd, 'etcd-credentials', subject);
  if (etcd.password !== undefined && etcd.username === undefined) {
    const hint = 'etcd has no default user; set both';
    reporter(subject, 'etcd-credentials').atKey(
      'etcd/password',
      'password is set, but username is missing',
      hint,
    );
  }
  const { atKey, atValue } = reporter(subject, 'etcd-tls');
  const [isTls, ...others] = etcd.endpoints.map((endpoint) => endpoint.startsWith('https:'));
  for (const [i, other] of others.entries()) {
    if (other === isTls) continue;
    const hint = 'use https:// for all endpoints, or for none';
    atValue(`etcd/endpoints/${i + 1}`, 'some endpoints use TLS and others do not', hint);
  }
  if (etcd.tls === undefined) return;
  if (!isTls)
    atKey('etcd/tls', 'the tls block has no effect: the endpoints do not use TLS', 'use https://');
  checkTlsFiles('etcd', etcd.tls, 'etcd-tls', subject);
}

/** Checks that peers can find and reach this instance, and that strangers cannot. */
export function checkPeers(subject: Subject): void {
  const { peers } = subject.file;
  if (peers === undefined) return;
  checkReach(peers, subject);
  checkDiscovery(peers, subject);
}

function checkReach({ listen, advertise, secret }: PeersShape, { places, errors }: Subject): void {
  const report = (key: string, code: string, message: string, hint: string): void =>
    errors.add(places.valueAt(`peers/${key}`), `peers/${key}`, { code, message, hint });
  if (secret === undefined && !isLoopback(listen.host)) {
    report(
      'listen',
      'open-peers',
      'peers.listen is reachable from other machines, but peers.secret is not set',
      // biome-ignore lint/suspicious/noTemplateCurlyInString: this is the file’s own notation
      'add secret: ${SLUICE_PEER_SECRET}, the same on all instances, or listen on 127.0.0.1',
    );
  }
  if (listen.port === 0) {
    report(
      'listen',
      'bad-advertise',
      'peers.listen has port 0, but peers must know the port',
      'for example 7946',
    );
  }
  if (advertise === undefined) return;
  if (isWildcard(advertise.host) || advertise.port === 0) {
    const what =
      advertise.port === 0
        ? 'port 0 is not a valid port'
        : 'peers cannot reach this instance at a wildcard address';
    report(
      'advertise',
      'bad-advertise',
      what,
      'use the address at which peers reach this instance',
    );
  } else if (isLoopback(advertise.host) && !isLoopback(listen.host) && !isWildcard(listen.host)) {
    const hint = 'use the address at which peers reach this instance';
    report(
      'advertise',
      'bad-advertise',
      'this loopback address is not the one in peers.listen',
      hint,
    );
  }
}

function checkDiscovery({ discovery: { file, registry } }: PeersShape, subject: Subject): void {
  const path = 'peers/discovery/file';
  const unreadable = file && subject.pem.unreadable(file);
  if (file !== undefined && unreadable !== undefined) {
    const hint = 'use a file with one host:port per line';
    reporter(subject, 'bad-file').atValue(
      path,
      `${subject.places.show(path, file)} ${unreadable}`,
      hint,
    );
  }
  if (registry !== undefined)
    requireBlock(registry, 'peers/discovery/registry', `registry: ${registry}`, subject);
}

const ADD = {
  redis: 'add redis: { url: redis://127.0.0.1:6379 }',
  etcd: 'add etcd: { endpoints: [http://127.0.0.1:2379] }',
  peers: 'add a peers block as in docs/sharing.md',
} as const;

/**
 * Reports a missing block.
 * @param path of the setting that requires it
 * @param what that setting, for the message
 */
export function requireBlock(
  block: keyof typeof ADD,
  path: string,
  what: string,
  subject: Subject,
): void {
  if (subject.file[block] !== undefined) return;

  const article = block === 'etcd' ? 'an' : 'a';
  const message = `${what} requires ${article} ${block} block, which is missing`;
  const hint = what.startsWith('sharing') ? `${ADD[block]}, or set sharing: local` : ADD[block];
  reporter(subject, `no-${block}`).atValue(path, message, hint);
}

/** Checks that the file has everything that the sharing strategy of a limit requires. */
export function checkSharing(limit: LimitShape, path: string, subject: Subject): void {
  const sharing = sharingOf(limit, subject.file);
  const at = `${path}/sharing`;
  const { needs, hasPermits } = SHARINGS[sharing];
  for (const block of needs) requireBlock(block, at, `sharing: ${sharing}`, subject);
  if (limit.algorithm === 'concurrency' && !hasPermits) {
    subject.errors.add(subject.places.valueAt(at), at, {
      code: 'concurrency-sharing',
      message: `concurrency limits cannot use sharing: ${sharing}`,
      hint: 'use sharing: redis or random-leaders, or local for a separate limit on each instance',
    });
  } else if (isReplicated(sharing)) {
    checkWindows(limit, path, subject);
    checkShares(limit, path, subject);
  } else if (usesPeers(sharing) && subject.file.peers?.transport === 'udp') {
    const message = `limit ${limit.name} uses sharing: ${sharing}, which requires TCP`;
    reporter(subject, 'udp-leaders').atValue(
      'peers/transport',
      message,
      'set transport: tcp, or remove it',
    );
  }
}

function checkWindows(limit: LimitShape, path: string, { file, places, errors }: Subject): void {
  if (file.peers === undefined) return;
  const { intervalMs } = file.peers;
  for (const [i, rate] of (limit.rates ?? []).entries()) {
    if (rate.windowMs >= 2 * intervalMs) continue;
    const listed = `${path}/rate/${i}`;
    const where = places.written(listed) ? listed : `${path}/rate`;
    errors.add(places.valueAt(where), where, {
      code: 'slow-interval',
      message: `the window of ${formatRate(rate)} is too short for peers.interval`,
      hint:
        `peers send counters every ${intervalMs}ms: ` +
        `use a window of at least ${2 * intervalMs}ms, ` +
        'a shorter peers.interval, or sharing: redis',
    });
  }
}

/** With fewer units for each instance, replicas deny many clients who are within the limit. */
const MIN_SHARE = 10;
/** If the number of instances is unknown. */
const INSTANCES = 5;

/** Warns of limits that are too small for replicas. */
function checkShares(
  { rates = [], sharing }: LimitShape,
  path: string,
  { file, places, warnings }: Subject,
): void {
  const instances = file.peers?.discovery.hosts?.length ?? INSTANCES;
  const small = rates.find(({ count }) => count < MIN_SHARE * instances);
  if (small === undefined) return;
  warnings.add(places.valueAt(`${path}/sharing`), `${path}/sharing`, {
    code: 'small-share',
    message:
      `${formatRate(small)} is too small ` + `for sharing: ${sharing} on ${instances} instances`,
    hint:
      'clients within the limit would be denied; ' +
      `use random-leaders, or at least ${MIN_SHARE * instances}`,
  });
}
