// Express 5 with its default settings.
import { createRequire } from 'node:module';
import { env } from 'node:process';
import express from 'express';

// Express's own parser, as used by its cookie middleware.
const { parse } = createRequire(import.meta.resolve('express'))('cookie');
const app = express();

app.all('/login', (_req, res) => res.send('login'));
app.use(express.json(), express.urlencoded());
app.post('/user', (req, res) => res.json([req.body?.username]));
app.all('/credentials', (req, res) => {
  const cookies = parse(req.headers.cookie ?? '');
  res.json([req.get('x-api-key'), req.get('authorization'), cookies.sid, req.query.api_key]);
});
app.get('/site/robots.txt', (_req, res) => res.send('robots'));
app.get('/site/:page', (_req, res) => res.send('page'));
app.listen(Number(env.PORT), '127.0.0.1');
