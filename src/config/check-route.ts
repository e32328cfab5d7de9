/** Checks what a route does with its requests: forwards them, or responds itself. */
import { checkBody } from './check-response.ts';
import type { RouteShape } from './schema.ts';
import type { Subject } from './subject.ts';
import { reporter } from './subject.ts';

/** Headers that frame messages or manage the connection, in lower case. */
const FRAMING =
  /^(?:connection|content-length|expect|http2-settings|keep-alive|max-forwards|proxy-.*|te|trailer|transfer-encoding|upgrade)$/;
/** Their responses have no body (RFC 9110, 15.3 and 15.4). */
const WITHOUT_BODY = [204, 205, 304];

/** @param path of the route */
export function checkRoute(route: RouteShape, path: string, subject: Subject): void {
  for (const block of ['requestHeaders', 'responseHeaders'] as const)
    checkHeaders(route, `${path}/${block}`, subject);
  const { respond, redirect } = route;
  if (respond !== undefined) {
    checkBody(respond, `${path}/respond`, subject);
    if (respond.body !== undefined && WITHOUT_BODY.includes(respond.status)) {
      const message = `body has no effect with status ${respond.status}`;
      reporter(subject, 'idle-response').atKey(
        `${path}/respond/body`,
        message,
        'remove it, or use another status',
      );
    }
  }
  const { atKey } = reporter(subject, 'idle-rewrite');
  const report = (key: string, reason: string, fix: string): void =>
    atKey(`${path}/${key}`, `${key} has no effect: ${reason}`, `remove it, or ${fix}`);
  const hasUpstream = respond === undefined && redirect === undefined;
  if (route.requestHeaders !== undefined && !hasUpstream) {
    report('requestHeaders', 'this route has no upstream', 'set upstream');
  }
  if (route.replacePrefix === undefined) return;
  if (respond !== undefined) report('replacePrefix', 'this route has no upstream', 'set upstream');
  else if (redirect?.to.path !== undefined)
    report('replacePrefix', 'redirect.to has a path', 'the path');
  else if (/[^/]\*$/.test(route.match.path ?? '')) {
    report('replacePrefix', 'match.path ends within a segment', 'end match.path with /*');
  }
}

/** @param path of the block */
function checkHeaders(route: RouteShape, path: string, subject: Subject): void {
  const isRequest = path.endsWith('/requestHeaders');
  const { set = {}, remove = [] } =
    (isRequest ? route.requestHeaders : route.responseHeaders) ?? {};
  const { atKey } = reporter(subject, 'route-header');
  const names = [
    ...Object.keys(set).map((name) => [name, `${path}/set/${name}`] as const),
    ...remove.map((name, i) => [name, `${path}/remove/${i}`] as const),
  ];
  const seen = new Set<string>();
  for (const [name, at] of names) {
    const lower = name.toLowerCase();
    if (seen.has(lower))
      reporter(subject, 'duplicate-entry').atKey(at, 'this entry is a duplicate', 'remove it');
    seen.add(lower);
    if (FRAMING.test(lower) || (!isRequest && (lower === 'date' || lower === 'host'))) {
      atKey(at, `${name} is set by Sluice and cannot be configured`, 'remove it');
    } else if (!isRequest && lower === 'content-type') {
      const hint =
        route.respond === undefined ? 'set it in the application' : 'set respond.contentType';
      atKey(at, `${name} depends on the response and cannot be configured`, hint);
    } else if (isRequest && lower === 'host' && at.includes('/remove/')) {
      atKey(at, 'requests need a Host', 'set it to another value instead');
    }
  }
}
