/** Recognizes requests for static files, of which a browser sends dozens for one page. */
import type { LogEntry } from './logs/log-entry.ts';
import { splitTarget } from './logs/log-values.ts';

/** The extensions of images, styles, scripts, fonts and media. APIs use `.json` and `.xml`. */
const STATIC_EXTENSION =
  /\.(?:png|jpe?g|gif|webp|avif|svg|ico|bmp|css|m?js|map|wasm|woff2?|[ot]tf|eot|mp[34]|webm|ogg)$/i;
/** The first segment of a path, if a route can name it and a terminal can show it. */
const DIRECTORY = /^\/[\w.~-]{1,60}\//;
/** Clients choose the paths, so the number of directories needs a bound. */
const MAX_DIRECTORIES = 1_000;

/** Counts the requests for static files, and the directories that contain them. */
export class StaticFiles {
  readonly #byDirectory = new Map<string, number>();
  #requests = 0;

  /** The number of requests for static files so far. */
  get requests(): number {
    return this.#requests;
  }

  /** Counts a request if it asks for a static file, and returns whether it does. */
  record({ method, target }: LogEntry): boolean {
    const pathAndQuery = target.startsWith('/') ? target : splitTarget(target).target;
    const queryStart = pathAndQuery.indexOf('?');
    const path = queryStart === -1 ? pathAndQuery : pathAndQuery.slice(0, queryStart);
    if ((method !== 'GET' && method !== 'HEAD') || !STATIC_EXTENSION.test(path)) return false;

    this.#requests += 1;
    const directory = DIRECTORY.exec(path)?.[0];
    if (directory === undefined) return true;

    const count = this.#byDirectory.get(directory) ?? 0;
    if (count > 0 || this.#byDirectory.size < MAX_DIRECTORIES) {
      this.#byDirectory.set(directory, count + 1);
    }
    return true;
  }

  /** Returns path patterns such as `/assets/*` with their requests, the busiest first. */
  directories(): { readonly pattern: string; readonly requests: number }[] {
    return [...this.#byDirectory]
      .map(([directory, requests]) => ({ pattern: `${directory}*`, requests }))
      .sort((a, b) => b.requests - a.requests);
  }
}
