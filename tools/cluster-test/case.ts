/** One case of the cluster test. */
import type { Release } from './release.ts';

export interface Case {
  readonly name: string;
  readonly expected: string;
  /** Whether the case is skipped in a cluster without the guide's Gateway. */
  readonly needsGateway?: boolean;
  /** Returns what it has observed. Rejects if that is not what it expects. */
  run(release: Release): Promise<string>;
}
