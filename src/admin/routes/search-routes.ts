/** The route of the admin API that finds a client. It is a POST, because logs record URLs. */
import { Type } from 'typebox';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AdminDeps } from '../admin-deps.ts';
import type { AdminApp } from '../admin-server.ts';
import { problems } from '../openapi-problems.ts';
import { LimitName } from '../schemas.ts';
import { ClientSearch } from '../search/client-search.ts';
import { SearchResultSchema } from '../search/search-schema.ts';
import { unknownLimit } from './limit-routes.ts';

const Search = Type.Object(
  {
    text: Type.String({
      description:
        'A label or a part of it, a plain key, a hash, an IP address, `source=value`, or the ' +
        'parts of a key with commas between them.',
      maxLength: 8192,
    }),
    limit: Type.Optional(LimitName),
  },
  { additionalProperties: false },
);

/** Adds `POST /v1/search`. */
export function searchRoutes(app: AdminApp, deps: AdminDeps): void {
  app.post(
    '/v1/search',
    {
      config: { access: 'page', scopes: ['read'] },
      schema: {
        tags: ['limits'],
        operationId: 'searchClients',
        summary: 'Find a client by its label, key, hash or IP address',
        description: 'Does not use any quota. With `limit`, reads only the counters of that limit.',
        body: Search,
        response: { 200: SearchResultSchema, ...problems(400, 401, 404, 413, 415) },
      },
    },
    ({ body }) => {
      const { limit } = body;
      const text = body.text.trim();
      if (text === '') throw new ProblemError({ status: 400, detail: 'text is empty' });
      if (limit !== undefined && !deps.config().limits.has(limit)) {
        throw new ProblemError(unknownLimit(limit, deps));
      }
      return new ClientSearch(deps, limit).find(text);
    },
  );
}
