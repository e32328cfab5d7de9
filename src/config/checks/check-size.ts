/**
 * Bounds the routes, limits and servers of a configuration. Each can be written in a few YAML
 * tokens, but needs several kilobytes for its compiled form and its metrics. During a reload, a
 * heap of 256 MB has to hold two configurations and the records.
 */

import { writtenRoutes } from '../routes/alternative-routes.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** A limit needs about twice as much memory as a route or a server. */
const MAX_LIMITS = 2_500;
const MAX_TOTAL = 5_000;

/** Reports a configuration that is too large to reload. Returns whether its size is allowed. */
export function checkSize(context: ValidationContext): boolean {
  const { file } = context;
  const refuse = (found: string, maximum: number): false => {
    const message = `there are ${found}, but the maximum is ${maximum}`;
    const hint = 'give one route a list of paths or hosts, and one limit a key with route or host';
    reporter(context, 'too-large').atValue('', message, hint);
    return false;
  };

  if (file.limits.size > MAX_LIMITS) return refuse(`${file.limits.size} limits`, MAX_LIMITS);

  const servers = [...file.upstreams.values()].flatMap((upstream) => upstream.servers);
  const total = writtenRoutes(file).length + file.limits.size + servers.length;
  return total <= MAX_TOTAL || refuse(`${total} routes, limits and servers in all`, MAX_TOTAL);
}
