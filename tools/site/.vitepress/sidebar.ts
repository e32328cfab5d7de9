/** Takes the navigation of the site from the table of contents in docs/README.md. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DefaultTheme } from 'vitepress';
import { pagePath, ROOT } from './links.ts';

/** Matches a link at the start of a row of a table. */
const LISTED_PAGE = /^\| \[(?<title>.+?)\]\((?<path>[\w/-]+\.md)\)/gm;

/** Returns a group for each section of the table of contents, with the pages of its table. */
export function readSidebar(): DefaultTheme.SidebarItem[] {
  const contents = readFileSync(join(ROOT, 'docs/README.md'), 'utf8');
  const [_introduction, ...sections] = contents.split(/^## /m);

  return sections.map((section) => ({
    text: section.slice(0, section.indexOf('\n')),
    collapsed: false,
    items: Array.from(section.matchAll(LISTED_PAGE), ([, title, path]) => ({
      text: title,
      link: `/docs/${pagePath(path)}`,
    })),
  }));
}
