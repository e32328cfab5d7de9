/** Starts the complete configurations of the pages on customers, and checks what they promise. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { parse } from 'yaml';
import type { Reply } from '../support/clients/http.ts';
import { request } from '../support/clients/http.ts';
import { readRecipe, readSections } from '../support/docs/markdown.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { startInProcess } from '../support/instances/app.ts';
import { startIssuer } from '../support/stand-ins/issuer.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';

const PAGES = ['docs/reference/customers.md', 'docs/reference/keys.md'];

/** The sections that have a test. */
const tested = new Set<string>();

/** Returns the titles of the sections of a page that have a complete configuration. */
function recipesOf(page: string): string[] {
  return readSections(page)
    .filter(({ blocks }) => blocks.some(({ info }) => info === 'yaml'))
    .map(({ title }) => title);
}

describe('the pages on customers', () => {
  let upstream: Awaited<ReturnType<typeof startUpstream>>;
  before(async () => {
    upstream = await startUpstream((_request, response) => void response.end('ok'));
  });
  after(async () => {
    await upstream[Symbol.asyncDispose]();
  });

  /** Starts a section with the upstream of this test. */
  async function start(
    title: string,
    change = (text: string): string => text,
    more: object = {},
  ): Promise<RunningApp> {
    tested.add(title);
    const page = PAGES.find((path) => recipesOf(path).includes(title));
    assert.ok(page, `no page has a configuration under "${title}"`);
    const text = change(readRecipe(title, page)).replaceAll(/http:\/\/[\d.]+:\d+/g, upstream.url);
    return await startInProcess({ ...(parse(text) as object), ...more });
  }
  const get = (app: RunningApp, headers: Record<string, string>, path = '/'): Promise<Reply> =>
    request({ port: app.port, path, headers });

  it('Partners: have more requests from one address than others', async () => {
    await using issuer = await startIssuer();
    const lower = (text: string): string => text.replaceAll('00/1m', '/1m');
    await using app = await start('Plans from a token', lower, { jwt: issuer.jwt });
    const allowed = async (claims: object): Promise<number> => {
      const headers = { authorization: `Bearer ${await issuer.sign({ ...claims })}` };
      const replies = await Promise.all(Array.from({ length: 12 }, () => get(app, headers)));
      return replies.filter(({ status }) => status === 200).length;
    };
    assert.deepEqual(
      [await allowed({ sub: 'acme', plan: 'partner' }), await allowed({ sub: 'ada' })],
      [10, 0],
    );
  });
});

after(() => {
  const titles = PAGES.flatMap(recipesOf);
  assert.deepEqual([...tested].sort(), titles.sort(), 'every configuration has a test');
});

it('the block that revokes a key with certainty holds without Redis', async () => {
  const title = 'Revoke a key with certainty';
  const recipe = readRecipe(title, 'docs/guides/manage-customers.md', 'yaml partial');
  await using app = await startInProcess({ ...parse(recipe), routes: [{ respond: {} }] });
  const statusOf = async (key: string): Promise<number> =>
    (await request({ port: app.port, headers: { 'x-api-key': key } })).status;

  assert.deepEqual([await statusOf('abc'), await statusOf('def')], [403, 200]);
});
