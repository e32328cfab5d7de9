/** Reports that this instance cannot reach its peers, their discovery or etcd. */
import type { SnapshotData } from '../../snapshot/snapshot-schema.ts';
import type { Problem } from '../verdict-schema.ts';
import { bad, warn } from './problem.ts';

/** @param all the number of instances, including this one */
export function peerProblems(report: SnapshotData['peers'], all: number): Problem[] {
  const { peers, visibleShare, isIsolated } = report;
  const dead = peers.filter(({ state }) => state === 'dead').length;
  const suspect = peers.filter(({ state }) => state === 'suspect').length;
  if (dead > 0 || visibleShare < 1) {
    const title = `${dead} of ${all} instances are unreachable`;
    return [
      bad(
        title,
        'Each limit applies its onFailure setting to the unreachable instances’ share of ' +
          'the quota',
        'Check these instances, and the network between them',
      ),
    ];
  }
  if (isIsolated) return [isolationProblem()];
  return suspect > 0 ? [warn(`${suspect} of ${all} instances do not respond`)] : [];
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
export function peerFailureProblems({ peerFailures }: SnapshotData): Problem[] {
  if (peerFailures === undefined) return [];

  const { etcdError, arePingsUnanswered, discoveryError } = peerFailures;
  return [
    ...(etcdError === undefined ? [] : [etcdProblem(etcdError)]),
    ...(arePingsUnanswered ? [pingProblem()] : []),
    ...(discoveryError === undefined ? [] : [discoveryProblem(discoveryError)]),
  ];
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
    'Check that no firewall blocks the port of peers.listen, and that peers.advertise is right. ' +
      'With peers.transport: udp, open the port for both TCP and UDP',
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
