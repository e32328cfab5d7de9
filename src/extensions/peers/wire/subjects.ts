/** The subjects of messages between peers. One byte of each message names its subject. */
import assert from 'node:assert/strict';
import { PEER_SHARINGS, SHARINGS } from '../../../base/vocabulary/sharings.ts';
import type { PeerTraffic } from '../../../base/vocabulary/telemetry.ts';
import type { EnvelopeKind } from './envelope.ts';

/** What the messages with one subject byte are for, and how they are sealed. */
export interface EnvelopeSubject {
  readonly traffic: PeerTraffic;
  /**
   * The kinds that are sealed for their receiver, so they cannot be replayed to another member.
   * Other kinds are sealed once for all receivers.
   */
  readonly addressed: readonly EnvelopeKind[];
}

/** All subjects, at the index of their byte on the wire. Never change or reuse a number. */
export const SUBJECTS: readonly (EnvelopeSubject | undefined)[] = listSubjects();

function listSubjects(): EnvelopeSubject[] {
  const subjects: EnvelopeSubject[] = [];
  // An instance joins through any address of a member, before it knows the advertised address.
  subjects[1] = { traffic: 'membership', addressed: [] };
  subjects[6] = { traffic: 'top', addressed: ['message', 'request'] };
  subjects[9] = { traffic: 'records', addressed: ['message', 'request'] };

  for (const traffic of PEER_SHARINGS) {
    const { channel } = SHARINGS[traffic];
    assert(channel, `the strategy ${traffic} needs a channel in base/vocabulary/sharings.ts`);
    assert(!subjects[channel.subject], `the subject of the strategy ${traffic} is already taken`);

    const addressed: EnvelopeKind[] = channel.isBroadcast ? ['request'] : ['message', 'request'];
    subjects[channel.subject] = { traffic, addressed };
  }
  return subjects;
}
