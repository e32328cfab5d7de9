import type { Buffer } from 'node:buffer';
import type { Duplex } from 'node:stream';

/** Maximum bytes buffered from the client until the upstream has accepted the upgrade. */
const EARLY_BYTES = 65_536;

/** Copies bytes between two sockets in both directions after an upgrade, with backpressure. */
export class Tunnel {
  readonly #client: Duplex;
  readonly #closed: () => void;
  #upstream: Duplex | undefined;
  #early: Buffer[] = [];
  #earlyBytes = 0;
  #over = false;
  bytesIn = 0;
  bytesOut = 0;
  /** Data was transferred since the last idle check, which resets it. */
  moved = true;

  /** @param closed called once, when both directions have ended or one has failed */
  constructor(client: Duplex, head: Buffer, closed: () => void) {
    this.#client = client;
    this.#closed = closed;
    if (head.length > 0) this.#fromClient(head);
    client.on('data', (chunk: Buffer) => this.#fromClient(chunk));
    client.on('error', () => this.destroy());
    client.on('close', () => this.destroy());
    client.on('end', () => this.#clientEnded());
    client.resume();
  }

  /**
   * The upstream has accepted the upgrade.
   * @param head bytes already received in the new protocol
   */
  connect(upstream: Duplex, head: Buffer): void {
    if (this.#over) {
      upstream.destroy();
      return;
    }
    this.#upstream = upstream;
    const client = this.#client;
    client.on('drain', () => upstream.resume());
    upstream.on('data', (chunk: Buffer) => this.#fromUpstream(chunk));
    upstream.on('end', () => client.end());
    upstream.on('drain', () => client.resume());
    upstream.on('error', () => this.destroy());
    upstream.on('close', () => this.#upstreamClosed());
    for (const chunk of this.#early) upstream.write(chunk);
    this.#early = [];
    if (head.length > 0) this.#fromUpstream(head);
    upstream.resume();
    client.resume();
  }

  destroy(): void {
    if (this.#over) return;
    this.#over = true;
    this.#client.destroy();
    this.#upstream?.destroy();
    this.#closed();
  }

  /**
   * After the upgrade, one direction may end before the other. Before it, the client has
   * disconnected.
   */
  #clientEnded(): void {
    if (this.#upstream === undefined) this.destroy();
    else this.#upstream.end();
  }

  /** Flushes the remaining data to the client before closing. */
  #upstreamClosed(): void {
    if (this.#over) return;
    if (this.#client.writableFinished || this.#client.destroyed) this.destroy();
    else {
      this.#client.once('finish', () => this.destroy());
      this.#client.end();
    }
  }

  #fromClient(chunk: Buffer): void {
    this.moved = true;
    this.bytesIn += chunk.length;
    if (this.#upstream !== undefined) {
      if (!this.#upstream.write(chunk)) this.#client.pause();
      return;
    }
    this.#early.push(chunk);
    this.#earlyBytes += chunk.length;
    if (this.#earlyBytes >= EARLY_BYTES) this.#client.pause();
  }

  #fromUpstream(chunk: Buffer): void {
    this.moved = true;
    this.bytesOut += chunk.length;
    if (!this.#client.write(chunk)) this.#upstream?.pause();
  }
}
