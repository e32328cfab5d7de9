/** The links in the Markdown files lead to files and headings that exist. */
import assert from 'node:assert/strict';
import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { describe, it } from 'node:test';
import type { Page } from '../support/docs/markdown.ts';
import { allPages, parsePage, ROOT, readPage } from '../support/docs/markdown.ts';

/** Matches a file in a folder of the project. Other names may be files of the reader. */
const FILE_IN_CODE =
  /`((?:src|test|tools|lua|helm|docs|config|bin|\.github)\/[\w./-]+\.(?:ts|lua|yaml|md))`/g;
const HTTPS_OR_LOOPBACK = /^(https:|http:\/\/(127\.0\.0\.1|localhost)(:\d+)?([/?#]|$))/;

const FILES_THAT_NAME_PAGES = '{src,lua,helm,config,tools}/**/*.{ts,js,html,lua,json,yaml,tpl,txt}';
/** Matches a path from the root of the repository, such as `test/algorithms/vectors/<name>.json`. */
const PATH_IN_CODE = /`((?:src|test|tools|lua|helm|docs)\/[\w./*<>-]*)`/g;
/** Matches a file with at least one folder, such as `proxy/router.ts`. */
const FILE_WITH_FOLDER = /`((?:[\w-]+\/)+[\w.-]+\.\w+)`/g;
const PAGE_PATH = /(?<![\w/])docs\/[\w/-]+\.md(?:#[\w-]+)?/g;

/** The error of a link; undefined if it is valid. Does not follow links to other sites. */
function faultOf(page: Page, target: string): string | undefined {
  // GitHub's page of releases, relative to the README.
  if (target === '../../releases/latest') return undefined;
  if (/^[a-z]+:/.test(target))
    return HTTPS_OR_LOOPBACK.test(target) ? undefined : 'not a https link';
  const [path = '', anchor] = target.split('#', 2);
  const file = path === '' ? page.path : relative(ROOT, join(ROOT, dirname(page.path), path));
  if (file.startsWith('..')) return 'is outside of the repository';
  if (!existsSync(join(ROOT, file))) return 'the file does not exist';
  if (anchor === undefined) return undefined;
  const { anchors } = file === page.path ? page : readPage(file);
  return anchors.has(anchor) ? undefined : `${file} has no heading for #${anchor}`;
}

function errors(page: Page): string[] {
  return page.links.flatMap(({ target, line }) => {
    const error = faultOf(page, target);
    return error === undefined ? [] : [`${page.path}:${line}: ${target}: ${error}`];
  });
}

describe('links in the documentation', () => {
  it('point to existing files and headings', () => {
    const pages = allPages();
    assert.ok(pages.length > 5);
    assert.deepEqual(pages.flatMap(errors), []);
  });

  it('are reported if they are broken', () => {
    const text =
      '# A title\n[a](nowhere.md) [b](#a-title) [c](#another)\n' +
      '```\n[d](in-code)\n```\n`[e](x)` [f](ftp://x)\n';
    assert.deepEqual(errors(parsePage('README.md', text)), [
      'README.md:2: nowhere.md: the file does not exist',
      'README.md:2: #another: README.md has no heading for #another',
      'README.md:6: ftp://x: not a https link',
    ]);
  });

  it('may use plain HTTP only for loopback', () => {
    const text = '[a](http://localhost:9088)\n[b](http://localhost.example) [c](file:///a)\n';
    assert.deepEqual(errors(parsePage('README.md', text)), [
      'README.md:2: http://localhost.example: not a https link',
      'README.md:2: file:///a: not a https link',
    ]);
  });

  it('and file names that start with a folder of the project refer to existing files', () => {
    const sources = readdirSync(ROOT, { recursive: true, encoding: 'utf8' }).filter(
      (path) => !/(^|\/)(node_modules|\.git|dist|build)\//.test(path),
    );
    const errors = allPages().flatMap(({ path, text }) =>
      [...text.matchAll(FILE_IN_CODE)]
        .map(([, name = '']) => name)
        .filter((name) => !sources.some((each) => each === name || each.endsWith(`/${name}`)))
        .map((name) => `${path}: ${name}`),
    );
    assert.deepEqual(errors, []);
  });

  it('and paths in the pages for contributors exist, including folders and patterns', () => {
    const readmes = globSync('{src,lua,test,helm,tools/{demo,lab,release,test-runner}}/README.md', {
      cwd: ROOT,
    });
    const errors = ['ARCHITECTURE.md', 'CONTRIBUTING.md', ...readmes].flatMap((page) =>
      Array.from(readPage(page).text.matchAll(PATH_IN_CODE), ([, path = '']) => path)
        .filter((path) => globSync(path.replace(/<\w+>/, '*'), { cwd: ROOT }).length === 0)
        .map((path) => `${page}: ${path}`),
    );
    assert.deepEqual(errors, []);
  });

  it('and the files that ARCHITECTURE.md names exist in src/ or in the root', () => {
    const matches = readPage('ARCHITECTURE.md').text.matchAll(FILE_WITH_FOLDER);
    const files = Array.from(matches, ([, file = '']) => file);
    const missing = files.filter(
      (file) => !existsSync(join(ROOT, 'src', file)) && !existsSync(join(ROOT, file)),
    );

    assert.ok(files.length > 50);
    assert.deepEqual(missing, []);
  });

  it('from messages, alerts, the dashboard and comments lead to pages and headings', () => {
    const exclude = ['tools/site', '**/node_modules'];
    const files = globSync(FILES_THAT_NAME_PAGES, { cwd: ROOT, exclude });
    // These links are relative to the root of the repository, like those of the README.
    const readme = readPage('README.md');
    const links = files.flatMap((file) =>
      Array.from(readFileSync(join(ROOT, file), 'utf8').matchAll(PAGE_PATH), ([target]) => ({
        file,
        target,
      })),
    );

    assert.ok(links.length > 20);
    assert.deepEqual(
      links.filter(({ target }) => faultOf(readme, target) !== undefined),
      [],
    );
  });

  it('in the index include every page', () => {
    const list = 'docs/README.md';
    const listed = readPage(list).links.map(({ target }) => target.split('#')[0]);
    const missing = allPages()
      .map(({ path }) => path)
      .filter((path) => path.startsWith('docs/') && path !== list)
      .filter((path) => !listed.includes(path.slice('docs/'.length)));
    assert.deepEqual(missing, []);
  });
});
