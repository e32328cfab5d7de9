/** What a browser shows if its user is refused at the dashboard, instead of problem details. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { Problem } from '../http/problems/problem-error.ts';

/** Returns whether a browser has sent the request to show its response in a window. */
export function isNavigation({ method, headers }: FastifyRequest): boolean {
  return method === 'GET' && headers.accept?.startsWith('text/html') === true;
}

/** Responds with a problem as a page. The problem must not contain the token that was sent. */
export function sendLoginPage(
  reply: FastifyReply,
  { status, detail, hint }: Problem,
): FastifyReply {
  const html = [
    '<!doctype html>',
    '<html lang="en">',
    '<meta name="viewport" content="width=device-width, initial-scale=1">',
    '<meta name="color-scheme" content="light dark">',
    '<title>Log in to Sluice</title>',
    '<main>',
    '<h1>Log in to Sluice</h1>',
    ...[detail, hint].flatMap((text) => (text === undefined ? [] : `<p>${sentence(text)}</p>`)),
    '<p><a href="">Try again</a></p>',
    '</main>',
  ];
  return reply.code(status).type('text/html; charset=utf-8').send(html.join('\n'));
}

function sentence(text: string): string {
  const capitalized = `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
  return capitalized.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}
