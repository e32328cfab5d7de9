/** The messages between the benchmark and its load generators, `clients.ts` and `origin.ts`. */
import type { Scenario } from './scenarios.ts';

/** The command line argument of the clients, as JSON. */
export interface ClientSetting {
  readonly scenario: Scenario;
  readonly port: number;
  /** The first two bytes of the clients' IP addresses, such as `127.10`. */
  readonly network: string;
}

/** `start` lets the data flow, `report` only asks for progress, and `reset` ends all transfers. */
export type Command = 'start' | 'report' | 'reset';

/** A generator sends this message when it is ready, and in response to each command. */
export interface Progress {
  /** For each transfer, the bytes that the generator has counted so far. */
  readonly bytes: readonly number[];
}
