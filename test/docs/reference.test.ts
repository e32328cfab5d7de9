/**
 * Compares the reference tables of the documentation with the code: settings, error codes, metrics
 * and API routes.
 */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { configJsonSchema } from '../../src/config/schema.ts';
import { HTTP_ERRORS } from '../../src/http/http-errors.ts';
import type { RunningApp } from '../support/app.ts';
import { startApp } from '../support/app.ts';
import { eventually } from '../support/eventually.ts';
import { freePort } from '../support/free-port.ts';
import { startUpstream } from '../support/http.ts';
import { codeOf, readPage } from './markdown.ts';

interface Node {
  readonly properties?: Readonly<Record<string, Node>>;
  readonly additionalProperties?: Node | boolean;
  readonly items?: Node;
  readonly required?: readonly string[];
  readonly default?: unknown;
}

/** Maps the path of each setting to its default in the notation of the page. */
function settings(node: Node, path = '', required = true): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  const under = (child: Node, at: string, needed: boolean): void => {
    for (const [key, value] of settings(child, at, needed)) found.set(key, value);
  };
  if (node.properties !== undefined) {
    for (const [key, child] of Object.entries(node.properties)) {
      under(child, path === '' ? key : `${path}.${key}`, node.required?.includes(key) === true);
    }
  } else if (typeof node.additionalProperties === 'object')
    under(node.additionalProperties, `${path}.<name>`, true);
  else if (node.items?.properties !== undefined) under(node.items, `${path}[]`, true);
  else if (required) found.set(path, 'required');
  else found.set(path, 'default' in node ? `\`${shown(node.default)}\`` : 'none');
  return found;
}

const shown = (value: unknown): string =>
  typeof value === 'string' ? value : JSON.stringify(value);

/** The rows of a page by the code in their first cell, if it matches `pattern`. */
function table(page: string, pattern: RegExp): ReadonlyMap<string, readonly string[]> {
  const found = new Map<string, readonly string[]>();
  for (const row of readPage(page).rows) {
    const name = codeOf(row[0]);
    if (name === undefined || !pattern.test(name)) continue;
    assert.ok(!found.has(name), `${page} has ${name} twice`);
    found.set(name, row.slice(1));
  }
  return found;
}

describe('docs/reference/configuration.md', () => {
  it('lists exactly the settings of the schema, with their defaults', () => {
    const rows = table('docs/reference/configuration.md', /^[a-zA-Z0-9<>.[\]]+$/);
    const documented = Object.fromEntries([...rows].map(([key, cells]) => [key, cells[1]]));
    assert.deepEqual(documented, Object.fromEntries(settings(configJsonSchema() as Node)));
  });
});

describe('docs/reference/http.md', () => {
  it('lists exactly the error codes of the proxy, with their status', () => {
    const rows = table('docs/reference/http.md', /^[a-z_]+$/);
    const documented = Object.fromEntries(
      [...rows].map(([code, cells]) => [code, Number(cells[0])]),
    );
    const real = Object.fromEntries(
      Object.values(HTTP_ERRORS).map(({ code, status }) => [code, status]),
    );
    assert.deepEqual(documented, real);
  });
});

describe('the reference of a running instance', () => {
  let gateway: RunningApp;
  let upstream: Awaited<ReturnType<typeof startUpstream>>;
  before(async () => {
    upstream = await startUpstream();
    // The metrics of leaders have samples only if a limit uses leaders.
    const peer = `127.0.0.1:${await freePort()}`;
    gateway = await startApp({
      peers: { listen: peer, discovery: { hosts: [peer] } },
      upstreams: { app: { servers: [upstream.url] } },
      routes: [{ upstream: 'app', limits: ['per-client'] }],
      limits: { 'per-client': { key: 'ip', rate: '1/1h' } },
    });
    for (let i = 0; i < 2; i++) await (await fetch(gateway.url)).arrayBuffer();
  });
  after(async () => {
    await gateway[Symbol.asyncDispose]();
    await upstream[Symbol.asyncDispose]();
  });

  it('lists exactly its metrics in docs/guides/run-in-production.md, with type and labels', async () => {
    // The histogram of garbage collections shows its label only after the first collection.
    const text = await eventually('a garbage collection', async () => {
      const scraped = await (await fetch(`${gateway.adminUrl}/metrics`)).text();
      return scraped.includes('nodejs_gc_duration_seconds_bucket') && scraped;
    });
    const real: Record<string, string[]> = {};
    for (const [, name = '', type = ''] of text.matchAll(/^# TYPE (\S+) (\S+)$/gm)) {
      const sample = new RegExp(`^${name}(?:_bucket)?\\{(.*)\\} `, 'm').exec(text)?.[1] ?? '';
      const labels = [...sample.matchAll(/([a-z_]+)="/g)]
        .map(([, label = '']) => label)
        .filter((l) => l !== 'le');
      real[name] = [type, labels.join(', ')];
    }
    const rows = table('docs/guides/run-in-production.md', /^(sluice|process|nodejs)_[a-z\d_]+$/);
    const documented = Object.fromEntries(
      [...rows].map(([name, [type = '', labels = '']]) => [
        name,
        [type, labels.replaceAll('`', '')],
      ]),
    );
    assert.deepEqual(documented, real);
  });

  it('lists exactly its admin routes in docs/reference/admin-api.md', async () => {
    const openapi = (await (await fetch(`${gateway.adminUrl}/openapi.json`)).json()) as {
      paths: Record<string, object>;
    };
    const real = Object.entries(openapi.paths).flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`),
    );
    const rows = table('docs/reference/admin-api.md', /^[A-Z]+ \//);
    assert.deepEqual([...rows.keys()].sort(), real.sort());
  });
});
