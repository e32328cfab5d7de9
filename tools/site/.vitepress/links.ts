/** Makes links that are written for GitHub work on the site. */
import { existsSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import type { MarkdownRenderer } from 'vitepress';

/** The root of the repository. */
export const ROOT = join(import.meta.dirname, '../../..');

/** Matches a link to another site, or to a heading of the same page. */
const NO_FILE = /^(?:[a-z]+:|#)/;

/** Returns the path of a Markdown file on the site, where a README is the index of its folder. */
export function pagePath(path: string): string {
  return path.replace(/\bREADME\.md/, 'index.md');
}

/**
 * Points links to Markdown files at their pages, and other relative links at the repository.
 * Rendering throws if such a link names a file that does not exist.
 *
 * @param repositoryUrl If undefined, links to the repository become plain text.
 */
export function adaptLinks(markdown: MarkdownRenderer, repositoryUrl: string | undefined): void {
  markdown.core.ruler.push('adapt-links', ({ tokens, env }) => {
    const links = tokens
      .flatMap((block) => block.children ?? [])
      .filter(({ type }) => type === 'link_open');

    for (const link of links) {
      const target = link.attrGet('href');
      if (target === null || NO_FILE.test(target)) continue;

      const [file = ''] = target.split('#');
      if (file.endsWith('.md')) {
        link.attrSet('href', pagePath(target));
        continue;
      }

      const path = relative(ROOT, join(dirname(env.path), file));
      // The README reaches GitHub's page of releases with a path that leaves the repository.
      if (!path.startsWith('..') && !existsSync(join(ROOT, path))) {
        throw new Error(`${env.relativePath}: dead link to ${target}`);
      }

      if (repositoryUrl === undefined) link.attrs = [];
      else link.attrSet('href', new URL(path, `${repositoryUrl}/blob/main/`).href);
    }
  });
}
