/** The route of the admin API that lists the overrides of a limit, without their credentials. */

import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { unknownLimit } from '../../admin/routes/limit-routes.ts';
import { LimitName, Override } from '../../admin/schemas.ts';
import { formatRate } from '../../base/vocabulary/rates.ts';
import type { LimitConfig } from '../../config/config.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { isSecret, KeyReader } from '../../request/keys/key.ts';
import { hashText } from '../../request/keys/key-hash.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { PAGE_SIZE, PageEnd, PageQuery, routeOptions } from '../route-options.ts';
import { requireRecords } from '../writes/latest-records.ts';

const ListedOverride = Type.Object({
  key: Type.String({ description: 'The ID of the key, in which credentials are hashed.' }),
  source: Type.Optional(Type.Literal('file')),
  pattern: Type.Optional(
    Type.Literal(true, {
      description: 'The key contains `*`. It is hashed if the limit counts by a credential.',
    }),
  ),
  ...Override.properties,
});

const Page = Type.Object({ overrides: Type.Array(ListedOverride), ...PageEnd.properties });

/** Adds a list in pages. The first page also has the overrides from the configuration file. */
export function addOverrideList(app: AdminApp, deps: AccountsDeps): void {
  const options = routeOptions('list overrides', 'List the overrides of a limit', ['read'], Page, {
    params: Type.Object({ limit: LimitName }),
    querystring: PageQuery,
  });

  app.get('/v1/limits/:limit/overrides', options, async ({ params, query }) => {
    const limit = deps.config().limits.get(params.limit);
    if (limit === undefined) throw new ProblemError(unknownLimit(params.limit, deps));

    requireRecords(deps.records);
    const { after = '' } = query;
    const page = await deps.records.listOverrides(limit.name, after, PAGE_SIZE);
    const inFile = after === '' ? overridesInFile(limit) : [];
    return {
      overrides: [...inFile, ...page.map(({ key, value }) => ({ key, ...value }))],
      next: page.length === PAGE_SIZE ? page.at(-1)?.key : undefined,
    };
  });
}

function overridesInFile(limit: LimitConfig): Static<typeof ListedOverride>[] {
  const reader = KeyReader.ofLimit(limit);
  const hasCredentials = limit.key.flat().some(isSecret);

  function describeKey(written: string) {
    if (!written.includes('*')) return { key: reader.idOf(reader.normalizeKeyOrId(written)) };

    // A client that knows a pattern such as `partner-*` can invent an API key that matches it.
    return { key: hasCredentials ? hashText(written) : written, pattern: true as const };
  }

  return limit.overrides.map(({ key, rates, burst, max, unlimited, deny }) => ({
    ...describeKey(key),
    source: 'file',
    ...(rates !== undefined && { rate: rates.map(formatRate) }),
    ...(burst !== undefined && { burst }),
    ...(max !== undefined && { max }),
    ...(unlimited && { unlimited }),
    ...(deny && { deny }),
  }));
}
