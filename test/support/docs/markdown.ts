/** Parses the pages of the documentation into the parts that the tests check. */
import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Token } from 'markdown-it';
import MarkdownIt from 'markdown-it';

export const ROOT = fileURLToPath(new URL('../../..', import.meta.url));

// Without HTML, the parser also reads comments, where the README keeps text for the release.
const markdown = new MarkdownIt({ html: false });
// The tests check every link as it is written, so the parser must not drop or encode any.
markdown.validateLink = () => true;
markdown.normalizeLink = (target) => target;

export interface Block {
  /** The info string after the opening fence: `yaml partial`, `sh`. */
  readonly info: string;
  readonly text: string;
  /** Line number of the opening fence, from 1. */
  readonly line: number;
}

export interface MarkdownLink {
  readonly target: string;
  readonly line: number;
}

interface Heading {
  readonly level: number;
  /** The text of the heading, without markup. */
  readonly title: string;
  readonly line: number;
}

/** The part of a page from one heading of level 2 to the next. */
interface Section {
  readonly title: string;
  readonly blocks: readonly Block[];
}

/** The first paragraph of an item in a list. */
interface ListItem {
  /** The text of the paragraph, without markup. */
  readonly text: string;
  readonly links: readonly MarkdownLink[];
}

export interface Page {
  /** Relative to the repository. */
  readonly path: string;
  readonly blocks: readonly Block[];
  readonly links: readonly MarkdownLink[];
  readonly headings: readonly Heading[];
  readonly listItems: readonly ListItem[];
  readonly anchors: ReadonlySet<string>;
  /** Rows of all tables with trimmed cells, without header and delimiter rows. */
  readonly rows: readonly (readonly string[])[];
  readonly text: string;
}

const PLACES = [
  'README.md',
  'ARCHITECTURE.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  'STYLE.md',
  'CHANGELOG.md',
  'UPGRADING.md',
  ...globSync('src/**/*.md', { cwd: ROOT }),
  'lua/README.md',
  'test/README.md',
  'test/edge-cases.md',
  'helm/README.md',
  ...globSync('tools/bench/*.md', { cwd: ROOT }),
  'tools/bench/features/README.md',
  'tools/cluster-test/soak/README.md',
  'tools/demo/README.md',
  'tools/lab/README.md',
  'tools/release/README.md',
  'tools/simulate/README.md',
  'tools/test-runner/README.md',
  'helm/sluice/README.md',
];

/** Every page that users and contributors read. */
export function allPages(): readonly Page[] {
  const docs = readdirSync(join(ROOT, 'docs'), { encoding: 'utf8', recursive: true }).filter(
    (name) => name.endsWith('.md'),
  );
  return [...PLACES, ...docs.map((name) => `docs/${name}`)]
    .filter((path) => existsSync(join(ROOT, path)))
    .map(readPage);
}

export function readPage(path: string): Page {
  return parsePage(path, readFileSync(join(ROOT, path), 'utf8'));
}

/**
 * Returns the text of the first block of a kind, such as `yaml partial`, in the section with this
 * title or in its subsections. Throws if the page has no such section or block.
 */
export function readRecipe(title: string, path: string, kind = 'yaml'): string {
  const page = readPage(path);
  const start = page.headings.find((heading) => heading.level > 1 && heading.title === title);
  if (start === undefined) throw new Error(`${path} has no section "${title}"`);

  const block = blocksUnder(start, page).find(({ info }) => info === kind);
  if (block === undefined) throw new Error(`"${title}" in ${path} has no ${kind} block`);
  return block.text;
}

export function readSections(path: string): readonly Section[] {
  const page = readPage(path);
  return page.headings
    .filter(({ level }) => level === 2)
    .map((heading) => ({ title: heading.title, blocks: blocksUnder(heading, page) }));
}

function blocksUnder(start: Heading, { headings, blocks }: Page): Block[] {
  const next = headings.find(({ line, level }) => line > start.line && level <= start.level);
  const endLine = next?.line ?? Number.POSITIVE_INFINITY;
  return blocks.filter(({ line }) => line > start.line && line < endLine);
}

export function parsePage(path: string, text: string): Page {
  const blocks: Block[] = [];
  const links: MarkdownLink[] = [];
  const headings: Heading[] = [];
  const listItems: ListItem[] = [];
  const rows: string[][] = [];

  const tokens = markdown.parse(text, {});
  let line = 1;
  for (const [index, token] of tokens.entries()) {
    // A cell has no position of its own, and keeps the line of its row.
    if (token.map !== null) line = token.map[0] + 1;
    links.push(...linksIn(token, line));

    const previous = tokens[index - 1];
    const beforePrevious = tokens[index - 2];
    if (token.type === 'fence') {
      blocks.push({ info: token.info.trim(), text: token.content, line });
    } else if (previous?.type === 'heading_open') {
      headings.push({ level: Number(previous.tag.slice(1)), title: plainText(token), line });
    } else if (previous?.type === 'tr_open' && token.type === 'td_open') {
      rows.push([]);
    } else if (previous?.type === 'td_open') {
      rows.at(-1)?.push(token.content);
    } else if (beforePrevious?.type === 'list_item_open') {
      listItems.push({ text: plainText(token), links: linksIn(token, line) });
    }
  }

  const anchors = new Set<string>();
  for (const { title } of headings) anchors.add(unique(slug(title), anchors));
  return { path, blocks, links, headings, listItems, anchors, rows, text };
}

/** Returns the links and images of a paragraph, a heading or a cell. */
function linksIn(token: Token, firstLine: number): MarkdownLink[] {
  const links: MarkdownLink[] = [];
  let line = firstLine;
  for (const child of token.children ?? []) {
    if (isLineBreak(child)) line++;
    const target = child.attrGet('href') ?? child.attrGet('src');
    if (typeof target === 'string') links.push({ target, line });
  }
  return links;
}

function plainText(token: Token): string {
  return (token.children ?? []).map((child) => (isLineBreak(child) ? ' ' : child.content)).join('');
}

function isLineBreak({ type }: Token): boolean {
  return type === 'softbreak' || type === 'hardbreak';
}

/** The anchor that GitHub generates for a heading. */
function slug(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\- _]/gu, '')
    .trim()
    .replaceAll(' ', '-');
}

function unique(name: string, taken: ReadonlySet<string>): string {
  if (!taken.has(name)) return name;
  for (let n = 1; ; n++) if (!taken.has(`${name}-${n}`)) return `${name}-${n}`;
}

/** The text of a cell that is code: `` `listen` `` → `listen`; undefined for other cells. */
export function codeOf(cell: string | undefined): string | undefined {
  return /^`([^`]+)`$/.exec(cell ?? '')?.[1];
}
