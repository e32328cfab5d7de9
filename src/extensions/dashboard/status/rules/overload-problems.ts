/** Names the instances that lack CPU time, as the lag of their event loops shows. */
import { listed, plural, secondsText } from '../../presentation/format.js';
import type { SnapshotData } from '../../snapshot/snapshot-schema.ts';
import type { Problem } from '../verdict-schema.ts';

/** The title of an overload in the snapshot of a single instance. */
export const OVERLOADED = 'This instance is overloaded';

export function overloadedInstances({
  traffic,
}: SnapshotData): SnapshotData['traffic']['byInstance'] {
  return traffic.byInstance.filter(({ eventLoop }) => eventLoop?.overloaded);
}

/**
 * Names the overloaded instances. The title has no lag, because screen readers announce each
 * change of a title.
 */
export function overloadProblems(snapshot: SnapshotData): Problem[] {
  const overloaded = overloadedInstances(snapshot);
  if (overloaded.length === 0) return [];

  const verb = overloaded.length === 1 ? 'is' : 'are';
  const title =
    snapshot.traffic.scope === 'instance' && overloaded[0]?.id === snapshot.instance
      ? OVERLOADED
      : `${plural(overloaded.length, 'instance')} ${verb} overloaded`;
  const names = listed(overloaded.map(({ name }) => name));
  const lag = secondsText(Math.max(...overloaded.map(({ eventLoop }) => eventLoop?.lag.p99 ?? 0)));
  const hasSlowUpstream = snapshot.upstreams.some(({ slow }) => slow !== undefined);
  const affected = [
    ...(hasSlowUpstream ? ['upstreams'] : []),
    ...(snapshot.store ? ['Redis'] : []),
  ];
  const effect = affected.length > 0 ? `, which can make ${affected.join(' and ')} seem slow` : '';
  const details = [
    `Event loop lag on ${names}: p99 up to ${lag}`,
    `Requests wait for CPU time${effect}`,
    'Raise the CPU limit, or add workers or instances',
  ];
  return [{ level: 'warn', title, details }];
}
