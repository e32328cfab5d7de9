/** Sends small requests, and measures how much CPU time the proxy uses until it responds. */
import { readFileSync } from 'node:fs';
import { Agent, get } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RunningProxy } from './proxies.ts';

/** The outcome of one request. After a timeout, the wait is a lower bound. */
export interface Visit {
  readonly waitMs: number;
  readonly outcome: 'served' | 'timeout' | 'failed';
}

const OPEN_PAUSE_MS = 30;
const NEW_INTERVAL_MS = 200;
const WARM_UP_VISITS = 200;

/** Returns the CPU time of a process's main thread, with a finer resolution than `stat` has. */
export function mainThreadMs(pid: number): number {
  return Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'latin1'), 10) / 1e6;
}

/** Visits a proxy on one connection that stays open, and on new connections. */
export class Visitor {
  readonly #proxy: RunningProxy;
  readonly #protocol: string;
  readonly #network: string;
  readonly #keptAlive: Agent;
  readonly #singleUse: Agent;

  /** @param network the first two bytes of the visitor's IP addresses */
  constructor(proxy: RunningProxy, isTls: boolean, network: string) {
    const createAgent = (keepAlive: boolean): Agent =>
      isTls
        ? new TlsAgent({ keepAlive, rejectUnauthorized: false, maxCachedSessions: 0 })
        : new Agent({ keepAlive });
    this.#proxy = proxy;
    this.#protocol = isTls ? 'https:' : 'http:';
    this.#network = network;
    this.#keptAlive = createAgent(true);
    this.#singleUse = createAgent(false);
  }

  /** Opens the connection, and checks that the proxy serves requests while it is idle. */
  async warmUp(): Promise<void> {
    for (let i = 0; i < WARM_UP_VISITS; i++) {
      const { outcome } = await this.#visit(this.#keptAlive, 1, performance.now() + 5_000);
      if (outcome !== 'served') throw new Error('the proxy does not serve an idle visitor');
    }
  }

  /** Sends requests one after the other until `endsAt`, and waits for them until `givesUpAt`. */
  async visitOnOpenConnection(endsAt: number, givesUpAt: number): Promise<Visit[]> {
    const visits: Visit[] = [];
    while (performance.now() < endsAt) {
      visits.push(await this.#visit(this.#keptAlive, 1, givesUpAt));
      await sleep(OPEN_PAUSE_MS);
    }
    return visits;
  }

  /** Opens connections at a fixed rate, each from another address. */
  async visitOnNewConnections(endsAt: number, givesUpAt: number): Promise<Visit[]> {
    const visits: Promise<Visit>[] = [];
    while (performance.now() < endsAt) {
      visits.push(this.#visit(this.#singleUse, 2 + (visits.length % 250), givesUpAt));
      await sleep(NEW_INTERVAL_MS);
    }
    return Promise.all(visits);
  }

  [Symbol.dispose](): void {
    this.#keptAlive.destroy();
    this.#singleUse.destroy();
  }

  #visit(agent: Agent, host: number, givesUpAt: number): Promise<Visit> {
    const { pid, visitorPort: port } = this.#proxy;
    const signal = AbortSignal.timeout(Math.ceil(givesUpAt - performance.now()));
    const localAddress = `${this.#network}.200.${host}`;
    const protocol = this.#protocol;
    const startMs = mainThreadMs(pid);
    const outcome = new Promise<Visit['outcome']>((resolve) => {
      get({ protocol, host: '127.0.0.1', port, agent, localAddress, signal }, (response) => {
        const isOk = response.statusCode === 200;
        response.resume().on('close', () => resolve(isOk ? 'served' : 'failed'));
      }).on('error', () => resolve(signal.aborted ? 'timeout' : 'failed'));
    });
    return outcome.then((result) => ({ outcome: result, waitMs: mainThreadMs(pid) - startMs }));
  }
}
