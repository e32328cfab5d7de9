/** Runs the recipe that downloads addresses with real curl and jq, against a local server. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { readRecipe } from '../../support/docs/markdown.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { requireServer } from '../../support/servers/servers.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';

const TITLE = 'Download the addresses of Cloudflare and search engines';
const SCRIPT = readRecipe(TITLE, 'docs/guides/recipes.md', 'sh');

const BINGBOT = '/toolbox/bingbot.json';
const ERROR_PAGE = '<!doctype html>\n<h1>Try again later</h1>\n';

/** Samples in the formats of the published files, by their paths. */
const PUBLISHED: Readonly<Record<string, object>> = {
  '/client/v4/ips': {
    result: { ipv4_cidrs: ['104.16.0.0/13'], ipv6_cidrs: ['2606:4700::/32'] },
    success: true,
  },
  '/static/crawling/ipranges/common-crawlers.json': {
    prefixes: [{ ipv6Prefix: '2001:4860:4801:10::/64' }, { ipv4Prefix: '66.249.66.0/27' }],
  },
  [BINGBOT]: { prefixes: [{ ipv4Prefix: '157.55.39.0/24' }] },
};

interface Download {
  readonly status: number;
  readonly body: string;
}

const BAD_DOWNLOADS: Readonly<Record<string, Download>> = {
  'an error page': { status: 503, body: ERROR_PAGE },
  'an error page with the status 200': { status: 200, body: ERROR_PAGE },
  'an empty response': { status: 200, body: '' },
  'an empty list': { status: 200, body: '{"prefixes":[]}' },
  'another format': { status: 200, body: '{"prefixes":[{"cidr":"157.55.39.0/24"}]}' },
  'a list of everybody': { status: 200, body: '{"prefixes":[{"ipv4Prefix":"0.0.0.0/0"}]}' },
};

/** Runs the script in a directory. If `bingbot` is given, it replaces the file of Bingbot. */
async function runScript(cwd: string, bingbot?: Download): Promise<void> {
  const server = await startUpstream(({ url = '' }, response) => {
    const published = { status: 200, body: JSON.stringify(PUBLISHED[url]) };
    const { status, body } = url === BINGBOT ? (bingbot ?? published) : published;
    response.writeHead(status).end(body);
  });
  try {
    const script = SCRIPT.replaceAll(/https:\/\/[^/]+/g, server.url);
    await promisify(execFile)('sh', ['-c', script], { cwd, env: { PATH: process.env['PATH'] } });
  } finally {
    await server.close();
  }
}

describe('the script that downloads lists of addresses', () => {
  before(() => {
    requireServer('curl');
    requireServer('jq');
  });

  it('writes one network in each line', async () => {
    const directory = temporaryFolder('downloads');
    const read = (name: string) => readFile(join(directory, name), 'utf8');

    await runScript(directory);

    assert.equal(await read('cloudflare.txt'), '104.16.0.0/13\n2606:4700::/32\n');
    assert.equal(await read('googlebot.txt'), '2001:4860:4801:10::/64\n66.249.66.0/27\n');
    assert.equal(await read('bingbot.txt'), '157.55.39.0/24\n');
  });

  for (const [name, download] of Object.entries(BAD_DOWNLOADS)) {
    it(`fails with a message, and keeps the previous list, after ${name}`, async () => {
      const directory = temporaryFolder('downloads');
      await runScript(directory);

      await assert.rejects(runScript(directory, download), { stderr: /\w/ });

      assert.equal(await readFile(join(directory, 'bingbot.txt'), 'utf8'), '157.55.39.0/24\n');
    });
  }
});
