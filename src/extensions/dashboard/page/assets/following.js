/**
 * Keeps the views up to date that do not come from snapshots. Their requests reach Redis, so their
 * refreshes are rarer than snapshots, never overlap, and pause while their result is hidden.
 */
import { addView } from './changes.js';

/** The pause between two refreshes of a quota. */
const PAUSE_MS = 3_000;
/** Usage and the keys of a team change slowly. */
const DETAILS_PAUSE_MS = 10_000;
/** Each row is a read in Redis, so a list of 1,000 keys is refreshed only every five minutes. */
const PAUSE_PER_ROW_MS = 300;

/** A view that is refreshed periodically, after a change, and when a dialog uncovers it. */
export class FollowedView {
  #element;
  #load;
  /** @type {Promise<void> | undefined} */
  #pending;

  /**
   * @param {HTMLElement} element is visible whenever the view is
   * @param {() => Promise<void>} load requests and shows the state, or its error
   */
  constructor(element, load) {
    this.#element = element;
    this.#load = load;

    const afterChange = async () => {
      // A pending response may be older than the change.
      await this.#pending;
      await this.#refresh();
    };
    addView(afterChange);
    document.addEventListener('close', afterChange, { capture: true });
    setInterval(() => {
      if (!document.hidden && !document.body.classList.contains('stale')) void this.#refresh();
    }, PAUSE_MS);
  }

  /** Loads what the user has just asked for. The view ignores the response to an older question. */
  async load() {
    const pending = this.#load().catch(reportError);
    this.#pending = pending;
    await pending;
    if (this.#pending === pending) this.#pending = undefined;
  }

  async #refresh() {
    const isCovered = document.querySelector('dialog[open]')?.contains(this.#element) === false;
    const isVisible = this.#element.checkVisibility() && !isCovered;
    if (isVisible && this.#pending === undefined) await this.load();
  }
}

/**
 * All details load one after another. A browser opens only six connections, and requests that wait
 * for Redis must leave one for the snapshots.
 */
let queue = Promise.resolve();

/** Loads the details of a search result, such as its usage. */
export class DetailsLoader {
  #element;
  #load;
  /** When the next load is due, by `performance.now`. No load is due while one is waiting. */
  #dueAt = 0;

  /**
   * @param {HTMLElement} element shows the details
   * @param {() => Promise<number>} load requests and shows the details, or its error. Returns the
   *   number of keys that it has read.
   */
  constructor(element, load) {
    this.#element = element;
    this.#load = load;
  }

  /** Loads the details for the first time, or again if they are old. */
  loadIfDue() {
    if (performance.now() >= this.#dueAt) this.load();
  }

  /** Loads the details, unless their element has left the page before their turn. */
  load() {
    this.#dueAt = Number.POSITIVE_INFINITY;
    queue = queue.then(async () => {
      const rows = this.#element.isConnected ? await this.#load().catch(reportError) : 0;
      this.#dueAt = performance.now() + Math.max(DETAILS_PAUSE_MS, (rows ?? 0) * PAUSE_PER_ROW_MS);
    });
  }
}
