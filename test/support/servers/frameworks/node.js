// Node.js without a framework. It parses the request target with `new URL(req.url, base)`.
import { createServer } from 'node:http';
import { env } from 'node:process';

/** The user that a JSON body names, whatever its Content-Type; otherwise that of a form. */
async function userOf(req) {
  const chunks = [];
  for await (const chunk of req) chunks.push(chunk);
  const text = Buffer.concat(chunks).toString();
  try {
    return JSON.parse(text).username;
  } catch {
    return new URLSearchParams(text).get('username');
  }
}

const server = createServer(async (req, res) => {
  const { pathname, searchParams } = new URL(req.url ?? '/', 'http://localhost');
  if (pathname === '/login') return res.end('login');
  if (pathname === '/user') return res.end(JSON.stringify([await userOf(req)]));
  if (pathname !== '/credentials') return res.writeHead(404).end();
  const sid = /(?:^|; )sid=([^;]*)/.exec(req.headers.cookie ?? '')?.[1];
  const { 'x-api-key': key, authorization } = req.headers;
  return res.end(
    JSON.stringify([
      key,
      authorization,
      sid && decodeURIComponent(sid),
      searchParams.get('api_key'),
    ]),
  );
});
server.listen(Number(env.PORT), '127.0.0.1');
