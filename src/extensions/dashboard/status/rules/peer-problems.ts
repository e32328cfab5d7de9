/** Reports that this instance cannot reach its peers, their discovery or etcd. */
import { listed } from '../../presentation/format.js';
import type { SnapshotData } from '../../snapshot/snapshot-schema.ts';
import type { Problem } from '../verdict-schema.ts';
import { bad, warn } from './problem.ts';

/** @param all the number of instances, including this one */
export function peerProblems(snapshot: SnapshotData, all: number): Problem[] {
  const { peers, visibleShare, isIsolated } = snapshot.peers;
  const addressesOf = (wanted: string): string[] =>
    peers.filter(({ state }) => state === wanted).map(({ address }) => address);

  const dead = addressesOf('dead');
  if (dead.length > 0 || visibleShare < 1) return [unreachableProblem(dead, all, snapshot)];
  if (isIsolated) return [isolationProblem()];

  const suspect = addressesOf('suspect');
  if (suspect.length === 0) return [];
  return [warn(`${suspect.length} of ${all} instances do not respond`, listed(suspect))];
}

function unreachableProblem(
  addresses: readonly string[],
  all: number,
  { decisions }: SnapshotData,
): Problem {
  const hasRandomLeaders = decisions.bySharing.some(({ sharing }) => sharing === 'random-leaders');
  return bad(
    `${addresses.length} of ${all} instances are unreachable`,
    listed(addresses),
    'Limits may follow their onFailure setting',
    hasRandomLeaders
      ? 'With random-leaders, instances that are still running allow the whole limit a second time'
      : undefined,
    'Check these instances, the network, and the log, which shows if peers.secret differs. ' +
      'If an instance will not return, remove it from peers.discovery',
  );
}

/** Isolation is only a warning, because it does no harm if the other instances have stopped. */
function isolationProblem(): Problem {
  return warn(
    'This instance cannot reach any of its peers',
    'If they are running, it may allow the whole limit in addition to what they allow',
    'Check the instances that peers.discovery lists, and the firewall. The log names the cause',
  );
}

/** Reports the failures that the states of the peers do not show. */
export function peerFailureProblems({ peerFailures, peers }: SnapshotData): Problem[] {
  if (peerFailures === undefined) return [];

  const { etcdError, arePingsUnanswered, discoveryError, isAddressTaken } = peerFailures;
  return [
    ...(isAddressTaken ? [addressProblem(peers)] : []),
    ...(etcdError === undefined ? [] : [etcdProblem(etcdError)]),
    ...(arePingsUnanswered ? [pingProblem()] : []),
    ...(discoveryError === undefined ? [] : [discoveryProblem(discoveryError)]),
  ];
}

function addressProblem({ self }: SnapshotData['peers']): Problem {
  return bad(
    'Another instance has the address of this instance',
    `Both advertise ${self?.address}, so each may allow the whole limit on its own`,
    'Set peers.advertise to a different address on each instance',
  );
}

function etcdProblem(cause: string): Problem {
  return bad(
    'etcd is unavailable',
    cause,
    'This instance leads no keys. For keys without a leader, the onFailure setting decides',
    'Check etcd. Sluice reconnects by itself',
  );
}

function pingProblem(): Problem {
  return bad(
    'Running peers do not answer pings',
    'Counts may not reach all instances, so clients can exceed their limits',
    'Check that no firewall blocks the port of peers.listen. With peers.transport: udp, open it ' +
      'for both TCP and UDP',
    'Check that all instances have the same peers.transport, and a correct peers.advertise',
  );
}

/** This is only a warning, because the instances that know each other keep sharing their limits. */
function discoveryProblem(cause: string): Problem {
  return warn(
    'This instance cannot discover its peers',
    cause,
    'It keeps the peers that it knows, but a new instance may allow the whole limit on its own',
    'Check the source in peers.discovery',
  );
}
