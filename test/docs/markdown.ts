/** Parses the pages of the documentation into the parts that the tests check. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT = fileURLToPath(new URL('../..', import.meta.url));

export interface Block {
  /** The info string after the opening fence: `yaml partial`, `sh`. */
  readonly info: string;
  readonly text: string;
  /** Line number of the opening fence, from 1. */
  readonly line: number;
}

export interface Link {
  readonly target: string;
  readonly line: number;
}

export interface Page {
  /** Relative to the repository. */
  readonly path: string;
  readonly blocks: readonly Block[];
  readonly links: readonly Link[];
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
  'src/README.md',
  'test/README.md',
  'helm/README.md',
  'tools/bench/README.md',
  'tools/demo/README.md',
  'tools/lab/README.md',
  'tools/release/README.md',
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
  const { text, blocks } = readPage(path);
  const headings = [...text.matchAll(/^(#{2,6}) (.+)$/gm)].map((match) => ({
    level: match[0].indexOf(' '),
    title: match[2],
    line: text.slice(0, match.index).split('\n').length,
  }));
  const start = headings.find((heading) => heading.title === title);
  if (start === undefined) throw new Error(`${path} has no section "${title}"`);

  const next = headings.find(({ line, level }) => line > start.line && level <= start.level);
  const endLine = next?.line ?? Number.POSITIVE_INFINITY;
  const block = blocks.find(
    ({ info, line }) => info === kind && line > start.line && line < endLine,
  );
  if (block === undefined) throw new Error(`"${title}" in ${path} has no ${kind} block`);
  return block.text;
}

export function parsePage(path: string, text: string): Page {
  const blocks: Block[] = [];
  const links: Link[] = [];
  const rows: string[][] = [];
  const anchors = new Set<string>();
  let open:
    | { fence: string; indent: number; info: string; line: number; lines: string[] }
    | undefined;
  let tableRow = 0;
  text.split('\n').forEach((line, i) => {
    const fence = /^( *)(```+)(.*)$/.exec(line);
    if (open !== undefined) {
      if (fence?.[2] === open.fence && fence[3]?.trim() === '') {
        blocks.push({ info: open.info, text: `${open.lines.join('\n')}\n`, line: open.line });
        open = undefined;
      } else open.lines.push(line.slice(Math.min(open.indent, line.search(/\S|$/))));
      return;
    }
    if (fence !== null) {
      const [, indent = '', mark = '', info = ''] = fence;
      open = { fence: mark, indent: indent.length, info: info.trim(), line: i + 1, lines: [] };
      return;
    }
    const heading = /^#{1,6} (.+)$/.exec(line)?.[1];
    if (heading !== undefined) anchors.add(unique(slug(heading), anchors));
    for (const [, target = ''] of withoutCode(line).matchAll(/\]\(([^)\s]+)\)/g))
      links.push({ target, line: i + 1 });
    tableRow = line.startsWith('|') ? tableRow + 1 : 0;
    if (tableRow > 2) rows.push(cellsOf(line));
  });
  return { path, blocks, links, anchors, rows, text };
}

/** Removes inline code, because it cannot contain links. The text of a link can contain code. */
function withoutCode(line: string): string {
  return line.replace(/`[^`]*`/g, '`');
}

function cellsOf(line: string): string[] {
  return line
    .replace(/^\||\|\s*$/g, '')
    .split(/(?<!\\)\|/)
    .map((cell) => cell.trim().replaceAll('\\|', '|'));
}

/** The anchor that GitHub generates for a heading. */
function slug(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/\[([^\]]*)\]\([^)]*\)/g, '$1')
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
