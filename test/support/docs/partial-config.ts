/** Turns a `yaml partial` block of the documentation into a configuration. */
import { parseDocument } from 'yaml';

/** Appends the required top-level keys that are missing. */
export function completed(text: string): string {
  const given = parseDocument(text.replaceAll(/\$\{\w+\}/g, 'x')).toJS() as Record<string, unknown>;
  const names = (key: string): string[] => Object.keys((given[key] ?? {}) as object);
  const limits = 'limits' in given ? names('limits') : ['some'];
  const upstream = names('upstreams')[0] ?? 'app';
  const more = [text];
  if (!('limits' in given || 'routes' in given))
    more.push('limits: { some: { key: ip, rate: 100/1m } }');
  if (!('upstreams' in given))
    more.push('upstreams: { app: { servers: [http://127.0.0.1:3000] } }');
  if (!('routes' in given))
    more.push(`routes: [{ upstream: ${upstream}, limits: [${limits.join(', ')}] }]`);
  if (!('redis' in given) && /sharing: redis|onFailure/.test(text))
    more.push('redis: { url: redis://127.0.0.1 }');
  return more.join('\n');
}
