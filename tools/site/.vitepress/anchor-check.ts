/** Finds links to headings that the built pages do not have. */

/** Any origin will do to resolve relative links. */
const ORIGIN = 'https://site.invalid';

interface Link {
  /** The Markdown file that contains the link. */
  readonly page: string;
  readonly target: URL;
}

/** Collects the anchors and the links of all pages, and compares them at the end of the build. */
export class AnchorCheck {
  readonly #base: string;
  readonly #anchors = new Set<string>();
  readonly #links: Link[] = [];

  /** @param base The path below which the site is published. */
  constructor(base: string) {
    this.#base = base;
  }

  /** @param page The path of the Markdown file on the site, such as `docs/index.md`. */
  addPage(page: string, html: string): void {
    const file = page.replace(/\.md$/, '.html').replace(/\bindex\.html$/, '');
    const url = new URL(this.#base + file, ORIGIN);

    for (const [, id] of html.matchAll(/ id="([^"]+)"/g)) {
      this.#anchors.add(new URL(`#${id}`, url).href);
    }
    for (const [, href] of html.matchAll(/<a [^>]*?href="([^"]*#[^"]+)"/g)) {
      this.#links.push({ page, target: new URL(href, url) });
    }
  }

  /** Throws an error that lists all links to missing headings of the site, if there are any. */
  assertAllExist(): void {
    const dead = this.#links
      .filter(({ target }) => target.origin === ORIGIN && !this.#anchors.has(target.href))
      .map(({ page, target }) => `${page}: dead link to ${target.pathname}${target.hash}`);
    if (dead.length > 0) throw new Error(dead.join('\n'));
  }
}
