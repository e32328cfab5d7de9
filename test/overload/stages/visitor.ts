/**
 * An honest client that sends one request after the other on one connection. It has its own thread,
 * so that building a flood does not delay it. Its responses are the clock of the tests: each takes
 * an iteration of Sluice's event loop, however busy the machine is.
 */
import { Worker } from 'node:worker_threads';
import type { Identity } from '../../support/clients/hostile-link.ts';
import { eventually } from '../../support/time/eventually.ts';
import type { StageFixture } from './fixture.ts';

export interface VisitorOptions {
  readonly pid: number;
  readonly port: number;
  /** The Unix socket to use instead of the port. */
  readonly path: string | undefined;
  /** The client certificate, or `undefined` for a connection without TLS. */
  readonly identity: Identity | undefined;
}

export interface MeasuredVisit {
  /** The CPU time that Sluice has used between the request and its response. */
  readonly stallMs: number;
}

export class Visitor implements AsyncDisposable {
  readonly visits: MeasuredVisit[] = [];
  /** This is false once Sluice has refused a request or closed the connection. */
  isServed = true;
  readonly #thread: Worker;

  constructor({ pid, ports, proxyPath, hasTls, identity }: StageFixture) {
    const workerData: VisitorOptions = {
      pid,
      port: ports.proxy,
      path: proxyPath,
      identity: hasTls ? identity : undefined,
    };
    this.#thread = new Worker(new URL('./visitor-thread.ts', import.meta.url), {
      workerData,
      execArgv: [],
    });
    this.#thread.on('message', (visit: MeasuredVisit) => this.visits.push(visit));
    this.#thread.on('exit', () => {
      this.isServed = false;
    });
  }

  /** Waits for `count` more responses, or until Sluice stops serving the visitor. */
  async waitForVisits(count: number): Promise<void> {
    const goal = this.visits.length + count;
    const isReached = (): boolean => this.visits.length >= goal || !this.isServed;
    await eventually(`the visitor gets ${count} responses`, isReached, { every: 2 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#thread.terminate();
  }
}
