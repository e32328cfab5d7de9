/**
 * Checks the `redis`, `etcd` and `peers` blocks, and whether the blocks for the sharing strategy of
 * each limit exist.
 */

import { existsSync } from 'node:fs';
import { plural } from '../../base/text/plural.ts';
import { formatRate } from '../../base/vocabulary/rates.ts';
import { isReplicated, SHARINGS, usesPeers } from '../../base/vocabulary/sharings.ts';
import { socketPath } from '../addresses/address.ts';
import { isLoopback, isWildcard } from '../addresses/hosts.ts';
import { sharingOf } from '../config.ts';
import { UNIQUE_PREFIX_HINT } from '../schema/peers.ts';
import type { LimitShape, PeersShape, RedisShape } from '../schema/shapes.ts';
import { secretPartsOf } from '../secrets/secret-parts.ts';
import { checkTlsFiles, checkUser } from './check-tls.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

/**
 * Matches a path that starts at a root, or with a name in lower case. Base64 can start with a
 * slash, too, but often ends with `=`.
 */
const USUAL_PATH = /^(?:(?:\.{0,2}|[A-Za-z]:)[/\\].*[^=]|[a-z._-]+(?:\/[\w.-]+)*)$/;

/** Checks the nodes, the credentials and the TLS settings of the `redis` block. */
export function checkRedis(context: ValidationContext): void {
  const { redis } = context.file;
  if (redis === undefined) return;

  checkClusterNodes(redis, context);
  checkRedisCredentials(redis, context);
  checkRedisTls(redis, context);
}

/** All nodes of a cluster are reached in the same way, because they redirect to each other. */
function checkClusterNodes({ cluster = [] }: RedisShape, context: ValidationContext): void {
  const usesTls = cluster[0]?.tls;
  const login = cluster.find(({ password }) => password !== undefined);
  const { atValue } = reporter(context, 'redis-cluster');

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
      atValue(path, 'this node has different credentials than another node', hint);
    }
  }
}

function checkRedisCredentials(redis: RedisShape, context: ValidationContext): void {
  if (redis.passwordFile === undefined) {
    checkUser('redis', redis, 'redis-credentials', context);
  } else if (redis.password !== undefined) {
    const message = 'password and passwordFile are both set';
    reporter(context, 'redis-credentials').atKey('redis/passwordFile', message, 'remove one');
  } else if (isPasswordInPlaceOfPath(redis.passwordFile, context)) {
    const message = 'no file has this name, which looks like the password itself';
    const hint =
      'use the setting password, or write the path of a file; if the file does not exist yet, ' +
      'start its path with ./ or /';
    reporter(context, 'redis-credentials').atValue('redis/passwordFile', message, hint);
  }
  checkUser('redis/sentinel', redis.sentinel, 'redis-credentials', context);

  const urls = [redis.url, ...(redis.cluster ?? [])];
  if (urls.every((url) => url?.password === undefined)) return;

  for (const key of ['username', 'password', 'passwordFile'] as const) {
    if (redis[key] === undefined) continue;
    const message = `the URL has credentials, but redis.${key} is set, too`;
    const hint = 'set the credentials in one place';
    reporter(context, 'redis-credentials').atKey(`redis/${key}`, message, hint);
  }
}

function checkRedisTls({ tls, url, cluster }: RedisShape, context: ValidationContext): void {
  if (tls === undefined) return;

  // Sentinels have no URLs, so only the block decides whether they use TLS.
  const firstUrl = url ?? cluster?.[0];
  if (firstUrl !== undefined && !firstUrl.tls) {
    const message = 'the tls block has no effect: the URL does not use TLS';
    reporter(context, 'redis-tls').atKey('redis/tls', message, 'use rediss://');
  }
  checkTlsFiles('redis', tls, 'redis-tls', context);

  if (!tls.verify) {
    const message =
      'redis.tls.verify is false, so anyone on the network path can pose as Redis and read ' +
      'the password';
    const hint = 'if the provider offers a CA certificate, set redis.tls.ca instead';
    warner(context, 'redis-unverified').atValue('redis/tls/verify', message, hint);
  }
}

/** Checks the credentials and the TLS settings of the `etcd` block. */
export function checkEtcd(context: ValidationContext): void {
  const { etcd } = context.file;
  if (etcd === undefined) return;

  checkUser('etcd', etcd, 'etcd-credentials', context);
  if (etcd.password !== undefined && etcd.username === undefined) {
    const message = 'password is set, but username is missing';
    const hint = 'etcd has no default user; set both';
    reporter(context, 'etcd-credentials').atKey('etcd/password', message, hint);
  }

  const { atKey, atValue } = reporter(context, 'etcd-tls');
  const usesTls = etcd.endpoints[0]?.startsWith('https:');
  for (const [i, endpoint] of etcd.endpoints.entries()) {
    if (endpoint.startsWith('https:') === usesTls) continue;

    const hint = 'use https:// for all endpoints, or for none';
    atValue(`etcd/endpoints/${i}`, 'some endpoints use TLS and others do not', hint);
  }

  if (etcd.tls === undefined) return;
  if (!usesTls) {
    atKey('etcd/tls', 'the tls block has no effect: the endpoints do not use TLS', 'use https://');
  }
  checkTlsFiles('etcd', etcd.tls, 'etcd-tls', context);
}

/** Checks that peers can find and reach this instance, and that strangers cannot. */
export function checkPeers(context: ValidationContext): void {
  const { peers } = context.file;
  if (peers === undefined) return;

  checkPeerListener(peers, context);
  checkAdvertisedAddress(peers, context);
  checkDiscovery(peers, context);
}

function checkPeerListener({ listen, secrets }: PeersShape, context: ValidationContext): void {
  if (secrets === undefined && !isLoopback(listen.host)) {
    const message = 'peers.listen is reachable from other machines, but peers.secret is not set';
    const hint =
      `add secret: \${SLUICE_PEER_SECRET} with the same value on all instances, or listen on ` +
      '127.0.0.1';
    reporter(context, 'open-peers').atValue('peers/listen', message, hint);
  }
  if (listen.port === 0) {
    const message = 'peers.listen has port 0, but peers must know the port';
    reporter(context, 'bad-advertise').atValue('peers/listen', message, 'for example 7946');
  }
}

function checkAdvertisedAddress(
  { listen, advertise }: PeersShape,
  context: ValidationContext,
): void {
  if (advertise === undefined) return;

  const hint = 'use the address at which peers reach this instance';
  const report = (message: string): void =>
    reporter(context, 'bad-advertise').atValue('peers/advertise', message, hint);
  const listensOnLoopback = isLoopback(listen.host) || isWildcard(listen.host);

  if (advertise.port === 0) {
    report('port 0 is not a valid port');
  } else if (isWildcard(advertise.host)) {
    report('peers cannot reach this instance at a wildcard address');
  } else if (isLoopback(advertise.host) && !listensOnLoopback) {
    report('this is a loopback address, but peers.listen does not listen on loopback');
  }
}

function checkDiscovery({ discovery }: PeersShape, context: ValidationContext): void {
  const { file, registry } = discovery;
  if (file !== undefined) checkPeersFile(file, context);
  if (registry !== undefined) {
    requireBlock(registry, 'peers/discovery/registry', `registry: ${registry}`, context);
  }
  if (registry === 'redis') checkRegistryPrefix(context);
}

/** With the default prefix, all applications on one Redis would register in the same list. */
function checkRegistryPrefix(context: ValidationContext): void {
  if (context.file.redis === undefined || context.places.written('redis/keyPrefix')) return;

  const message = 'registry: redis requires redis.keyPrefix, which is not set';
  reporter(context, 'no-key-prefix').atKey('redis', message, UNIQUE_PREFIX_HINT);
}

function checkPeersFile(file: string, context: ValidationContext): void {
  const reading = context.pem.readList(file);
  if ('text' in reading) return;

  const path = 'peers/discovery/file';
  const message = `${context.places.show(path, file)} ${reading.error}`;
  reporter(context, 'bad-file').atValue(path, message, 'use a file with one host:port per line');
}

/** The hint for each missing block. */
const HOW_TO_ADD = {
  redis: 'add redis: { url: redis://127.0.0.1:6379 }',
  etcd: 'add etcd: { endpoints: [http://127.0.0.1:2379], keyPrefix: <application> }',
  peers: 'add a peers block as in docs/guides/run-without-redis.md',
} as const;

/**
 * Reports a block that a setting requires, if the file does not have it.
 *
 * @param path the path of the setting
 * @param what the setting as the message names it, such as `sharing: redis`
 */
export function requireBlock(
  block: keyof typeof HOW_TO_ADD,
  path: string,
  what: string,
  context: ValidationContext,
): void {
  if (context.file[block] !== undefined) return;

  const addIt = HOW_TO_ADD[block];
  const article = block === 'etcd' ? 'an' : 'a';
  const message = `${what} requires ${article} ${block} block, which is missing`;
  const hint = path.endsWith('/sharing') ? `${addIt}, or set sharing: local` : addIt;
  reporter(context, `no-${block}`).atValue(path, message, hint);
}

/** Checks that the file has everything that the sharing strategy of a limit requires. */
export function checkSharing(limit: LimitShape, path: string, context: ValidationContext): void {
  const sharing = sharingOf(limit, context.file);
  const at = `${path}/sharing`;
  const { needs, hasPermits } = SHARINGS[sharing];
  for (const block of needs) requireBlock(block, at, `sharing: ${sharing}`, context);

  if (limit.algorithm === 'concurrency' && !hasPermits) {
    const message = `concurrency limits cannot use sharing: ${sharing}`;
    const hint =
      'use sharing: redis or random-leaders, or local for a separate limit on each instance';
    reporter(context, 'concurrency-sharing').atValue(at, message, hint);
  } else if (isReplicated(sharing)) {
    checkWindows(limit, path, context);
    checkShares(limit, path, context);
  } else if (usesPeers(sharing) && context.file.peers?.transport === 'udp') {
    const message = `limit ${limit.name} uses sharing: ${sharing}, which requires TCP`;
    const hint = 'set transport: tcp, or remove it';
    reporter(context, 'udp-leaders').atValue('peers/transport', message, hint);
  }
}

/**
 * Reports windows that end before replicas have exchanged their counters twice. The counters of
 * such a window would always arrive too late.
 */
function checkWindows({ rates = [] }: LimitShape, path: string, context: ValidationContext): void {
  const { file, places } = context;
  if (file.peers === undefined) return;

  const { intervalMs } = file.peers;
  const minWindowMs = 2 * intervalMs;
  for (const [i, rate] of rates.entries()) {
    if (rate.windowMs >= minWindowMs) continue;

    const pathInList = `${path}/rate/${i}`;
    const ratePath = places.written(pathInList) ? pathInList : `${path}/rate`;
    const message = `the window of ${formatRate(rate)} is too short for peers.interval`;
    const hint =
      `peers send counters every ${intervalMs}ms: use a window of at least ${minWindowMs}ms, ` +
      'a shorter peers.interval, or sharing: redis';
    reporter(context, 'slow-interval').atValue(ratePath, message, hint);
  }
}

/** With fewer units for each instance, replicas deny many clients who are within the limit. */
const MIN_SHARE = 10;
/** The number of instances to assume if the file does not list them. */
const ASSUMED_INSTANCES = 5;

/** Warns of limits that are too small for replicas. */
function checkShares(
  { rates = [], sharing }: LimitShape,
  path: string,
  context: ValidationContext,
): void {
  const instances = context.file.peers?.discovery.hosts?.length ?? ASSUMED_INSTANCES;
  const small = rates.find(({ count }) => count < MIN_SHARE * instances);
  if (small === undefined) return;

  const rate = formatRate(small);
  const fleet = plural(instances, 'instance');
  const message = `${rate} is too small for sharing: ${sharing} on ${fleet}`;
  const hint =
    'clients within the limit would be denied; use sharing: random-leaders, or raise the limit ' +
    `to at least ${MIN_SHARE * instances}`;
  warner(context, 'small-share').atValue(`${path}/sharing`, message, hint);
}

/** A missing file is otherwise found only at the start, which writes its path to the log. */
function isPasswordInPlaceOfPath(path: string, { pem }: ValidationContext): boolean {
  const looksLikePath = USUAL_PATH.test(path) && secretPartsOf(path).length === 0;
  return !looksLikePath && !existsSync(pem.resolve(path));
}
