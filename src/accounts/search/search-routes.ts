/** The route of the admin API that finds a client. It is a POST, because logs record URLs. */

import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { problems } from '../../admin/openapi-problems.ts';
import { invalid } from '../../admin/problems.ts';
import { unknownLimit } from '../../admin/routes/limit-routes.ts';
import { LimitName } from '../../admin/schemas.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import type { TopKeySearch } from './client-search.ts';
import { ClientSearch } from './client-search.ts';
import type { SearchMatch, SearchResult } from './search-schema.ts';
import { MAX_MATCHES, SearchResultSchema } from './search-schema.ts';

const Search = Type.Object(
  {
    text: Type.String({
      description:
        'A label or a part of it, the name of a team, a plain key, a hash, an IP address, ' +
        '`source=value`, or the parts of a key with commas between them. If nothing else ' +
        'matches, a shortened hash lists the top keys and records that have it, but selects none.',
      maxLength: 8192,
    }),
    limit: Type.Optional(LimitName),
    key: Type.Optional(
      Type.String({
        description:
          'Selects exactly this key of `limit`, as `GET /v1/top` lists it. `text` then only ' +
          'serves to learn more about the key, if it is the plain value behind its hash.',
        maxLength: 8192,
      }),
    ),
    among: Type.Optional(
      Type.Array(Type.String({ maxLength: 8192 }), {
        description:
          'The clients of an earlier result. A part of a label or a shortened hash is then ' +
          'compared with these instead of all records, so that repeating the search is cheap.',
        maxItems: MAX_MATCHES,
      }),
    ),
    until: Type.Optional(
      Type.String({
        description: 'The end of a planned override, for `refusal`. By default, it has no end.',
        format: 'date-time',
      }),
    ),
  },
  { additionalProperties: false },
);

/** Adds `POST /v1/search`. */
export function searchRoutes(app: AdminApp, deps: AccountsDeps, topKeys: TopKeySearch): void {
  app.post(
    '/v1/search',
    {
      config: { access: 'page', scopes: ['read'] },
      schema: {
        tags: ['limits'],
        operationId: 'searchClients',
        summary: 'Find a client or a team by its label, key, hash or IP address',
        description: 'Does not use any quota. With `limit`, reads only the counters of that limit.',
        body: Search,
        response: { 200: SearchResultSchema, ...problems(400, 401, 404, 413, 415) },
      },
    },
    async ({ body }) => {
      const { limit, key, among, until } = body;
      const text = body.text.trim();
      if (text === '') throw invalid('text is empty');
      if (limit !== undefined && !deps.config().limits.has(limit)) {
        throw new ProblemError(unknownLimit(limit, deps));
      }
      if (key !== undefined && limit === undefined) throw invalid('key needs limit');
      if (key?.isWellFormed() === false) {
        throw invalid('key has an unpaired surrogate', 'copy the key from GET /v1/top');
      }

      const search = new ClientSearch(deps, topKeys, { limit, among, until });
      const result = await (key === undefined ? search.find(text) : search.findKey(key, text));
      return withLastUses(result, deps);
    },
  );
}

/** Adds the last use to each registered customer of a result, with one reading for all of them. */
async function withLastUses(result: SearchResult, deps: AccountsDeps): Promise<SearchResult> {
  const { matches, selected } = result;
  const customers = [...matches, selected].flatMap((each) => (each?.customer ? each.client : []));
  const uses = await deps.lastUses?.read(customers);
  const withUse = (match: SearchMatch): SearchMatch => ({ ...match, ...uses?.get(match.client) });
  return {
    ...result,
    matches: matches.map(withUse),
    ...(selected && { selected: withUse(selected) }),
  };
}
