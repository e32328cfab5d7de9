/**
 * Keeps the views up to date that do not come from snapshots. Their requests reach Redis, so they
 * are rarer than snapshots, never overlap, and pause while nobody can see their result.
 */

/** The pause between two refreshes of a quota. */
const PAUSE_MS = 3_000;
/** Usage and the keys of a team change slowly, and can have a thousand rows. */
const DETAILS_PAUSE_MS = 10_000;

/**
 * Refreshes a view for as long as the page is open. The page calls it once for each view.
 * @param {HTMLElement} element is visible whenever the view is
 * @param {() => Promise<void>} refresh requests the state again, and shows its own errors
 */
export function follow(element, refresh) {
  const run = async () => {
    const isLive = !document.hidden && !document.body.classList.contains('stale');
    try {
      if (isLive && element.checkVisibility()) await refresh();
    } finally {
      setTimeout(run, PAUSE_MS);
    }
  };
  setTimeout(run, PAUSE_MS);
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
  /**
   * When the last load ended, by `performance.now`.
   * @type {number | undefined}
   */
  #loadedAt;
  #waitingLoads = 0;

  /**
   * @param {HTMLElement} element shows the details
   * @param {() => Promise<void>} load requests and shows the details, or its error
   */
  constructor(element, load) {
    this.#element = element;
    this.#load = load;
  }

  /** Loads the details for the first time, or again if they are old and in the window. */
  loadIfDue() {
    if (this.#waitingLoads > 0) return;

    const { top, bottom } = this.#element.getBoundingClientRect();
    const isInSight = bottom > 0 && top < innerHeight;
    const loadedAt = this.#loadedAt;
    const isDue = loadedAt === undefined || performance.now() - loadedAt >= DETAILS_PAUSE_MS;
    if (isDue && (isInSight || loadedAt === undefined)) this.load();
  }

  /** Loads the details, unless their element has left the page before their turn. */
  load() {
    this.#waitingLoads++;
    queue = queue
      .then(() => (this.#element.isConnected ? this.#load() : undefined))
      .catch(reportError)
      .finally(() => {
        this.#waitingLoads--;
        if (this.#element.isConnected) this.#loadedAt = performance.now();
      });
  }
}
