/** Splits long lists into pages, so that work on them does not block the event loop. */
import type { Clock } from './clock.ts';

/** Yields pages of at most `size` items, and no empty page. Reads items when their page is due. */
export function* pagesOf<T>(items: Iterable<T>, size: number): Generator<readonly T[], undefined> {
  let page: T[] = [];
  for (const item of items) {
    page.push(item);
    if (page.length < size) continue;
    yield page;
    page = [];
  }
  if (page.length > 0) yield page;
}

/** Like {@link pagesOf}, but the event loop serves other requests after each full page. */
export async function* yieldingPages<T>(
  clock: Clock,
  items: Iterable<T>,
  size: number,
): AsyncGenerator<readonly T[], undefined> {
  for (const page of pagesOf(items, size)) {
    const isFull = page.length >= size;
    yield page;
    if (isFull) await new Promise<void>((resolve) => clock.endOfIteration(resolve));
  }
}
