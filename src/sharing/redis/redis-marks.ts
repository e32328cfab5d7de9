/** Keeps the marks by which a process notices that a node of Redis has gone back in time. */
import type { MarkReply, MarkRequest, MarkStore } from '../remote/counter-store.ts';
import { firstNumberOn } from '../remote/counter-store.ts';
import { unexpectedReply } from '../remote/store-errors.ts';
import type { ScriptRunner } from './lua-script.ts';
import { loadScript } from './lua-script.ts';
import type { RedisKeys } from './redis-keys.ts';

/** Calls `lua/mark.lua`. A place is the number in the name of its key. */
export class RedisMarks implements MarkStore {
  readonly #runner: ScriptRunner;
  readonly #keys: RedisKeys;
  readonly #script = loadScript('mark');
  #beforeWrite: (node: string) => void = () => {};

  constructor(runner: ScriptRunner, keys: RedisKeys) {
    this.#runner = runner;
    this.#keys = keys;
  }

  placeOn(node: string): number | undefined {
    return firstNumberOn(node, (place) => this.nodeOf(place));
  }

  nodeOf(place: number): string | undefined {
    return this.#runner.nodeOf(this.#runner.slotOf(this.#keys.marks(place)));
  }

  beforeWrite(listener: (node: string) => void): void {
    this.#beforeWrite = listener;
  }

  /** Must be called before a script changes the counters with these keys, which share a slot. */
  announceWrite([key]: readonly string[]): void {
    const node = key === undefined ? undefined : this.#runner.nodeOf(this.#runner.slotOf(key));
    if (node !== undefined) this.#beforeWrite(node);
  }

  renew({ place, process, confirmed }: MarkRequest): Promise<MarkReply> {
    const args = [process, confirmed.at, confirmed.run];
    let replyingNode: string | undefined;
    const onSent = (node: string): void => {
      replyingNode = node;
    };

    return this.#runner
      .run(this.#script, [this.#keys.marks(place)], args, onSent)
      .then((reply) => decodeReply(reply, replyingNode));
  }
}

function decodeReply(reply: unknown, replyingNode: string | undefined): MarkReply {
  const [foundAt, at, run]: unknown[] = Array.isArray(reply) ? reply : [];
  if (typeof foundAt !== 'number' || typeof at !== 'number' || typeof run !== 'string') {
    throw unexpectedReply('mark');
  }
  return { foundAt, mark: { at, run }, replyingNode };
}
