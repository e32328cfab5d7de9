/** Asks a real instance for its metrics and routes, which no single file declares. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get } from 'node:https';
import { text } from 'node:stream/consumers';
import { createCertificates } from '../../test/support/inputs/certificates.ts';
import { startInProcess } from '../../test/support/instances/app.ts';
import { freePort } from '../../test/support/machine/free-port.ts';
import { startUpstream } from '../../test/support/stand-ins/upstream.ts';
import { eventually } from '../../test/support/time/eventually.ts';
import type { OpenApi } from './admin-route-table.ts';

export interface Inspection {
  /** The response of `/metrics`, in which each metric with labels has a sample. */
  readonly exposition: string;
  readonly openApi: OpenApi;
}

/** Starts an instance on free ports of 127.0.0.1, reads its descriptions, and stops it. */
export async function inspectInstance(): Promise<Inspection> {
  await using upstream = await startUpstream();
  // The metrics of leaders have samples only if a limit uses leaders.
  const peer = `127.0.0.1:${await freePort()}`;
  // The metrics of certificates have samples only if a listener uses TLS.
  const { ca, cert, key, remove } = await createCertificates();
  using _certificates = { [Symbol.dispose]: remove };
  await using instance = await startInProcess({
    tls: { certificates: [{ cert, key }] },
    peers: { listen: peer, discovery: { hosts: [peer] } },
    // The metrics of nodes have samples only with Redis, which need not be reachable.
    redis: { url: `redis://127.0.0.1:${await freePort()}` },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', limits: ['per-client'] }],
    limits: { 'per-client': { key: 'ip', rate: '1/1h', ban: '1h', sharing: 'random-leaders' } },
  });

  // Routes, limits and upstreams have samples after their first use. The second request is denied.
  await requestWithTls(instance.port, ca);
  await requestWithTls(instance.port, ca);

  // The histogram of garbage collections shows its label only after the first collection.
  const exposition = await eventually('a garbage collection', async () => {
    const scraped = await fetchText(`${instance.adminUrl}/metrics`);
    return scraped.includes('nodejs_gc_duration_seconds_bucket') && scraped;
  });
  const openApi: OpenApi = JSON.parse(await fetchText(`${instance.adminUrl}/openapi.json`));
  return { exposition, openApi };
}

async function requestWithTls(port: number, caFile: string): Promise<void> {
  const request = get({ host: '127.0.0.1', port, ca: readFileSync(caFile), agent: false });
  const [response] = await once(request, 'response');
  await text(response);
}

async function fetchText(url: string): Promise<string> {
  const response = await fetch(url);
  return response.text();
}
