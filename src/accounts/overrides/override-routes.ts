/** The routes that show, set and remove the override of a limit for one key. */

import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { unknownLimit } from '../../admin/routes/limit-routes.ts';
import { Override } from '../../admin/schemas.ts';
import { withoutFinalLineBreaks } from '../../config/secrets/secrets.ts';
import type { OverrideId } from '../../customers/records/record.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { KeyReader } from '../../request/keys/key.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { removeRecord, showRecord } from '../record-responses.ts';
import { boundedResponsesOf, changeOptions, routeOptions, withOutcome } from '../route-options.ts';
import { writeRecord } from '../writes/write.ts';
import { addOverrideList } from './override-list.ts';
import type { OverrideRequest } from './override-rules.ts';
import { overrideChange } from './override-rules.ts';

const URL = '/v1/limits/:limit/overrides/:key';
const SUBJECT = 'the override of one key';

const params = Type.Object({ limit: Type.String(), key: Type.String() });
const Changed = withOutcome(Override.properties);

/** Adds the routes for overrides, including their list. */
export function overrideRoutes(app: AdminApp, deps: AccountsDeps): void {
  addOverrideList(app, deps);

  app.get(
    URL,
    routeOptions('get override', `Show ${SUBJECT}`, ['read'], Override, { params }),
    (request, reply) => showRecord(storedIdOf(request.params, deps), reply, deps.records),
  );

  app.put(
    URL,
    changeOptions('set override', `Create or replace ${SUBJECT}`, ['quotas'], Changed, {
      params,
      body: Override,
      response: boundedResponsesOf(Changed),
    }),
    async (request) => {
      const named = { ...readOverrideName(request.params, deps), value: request.body };
      const prepare = () => overrideChange(named, deps);
      const { after, outcome } = await writeRecord(request, 'override', prepare, deps);
      return { ...after, ...outcome };
    },
  );

  app.delete(
    URL,
    changeOptions('delete override', `Remove ${SUBJECT}`, ['quotas'], Changed, { params }),
    (request) => removeRecord(request, () => storedIdOf(request.params, deps), deps),
  );
}

/** @throws ProblemError 404 if the limit is unknown */
function readOverrideName(
  { limit: name, key: written }: Static<typeof params>,
  deps: AccountsDeps,
): Omit<OverrideRequest, 'value'> {
  // The configuration file and the parser of clients drop a final line break, too.
  const key = withoutFinalLineBreaks(written);
  const id = deps.recordId(name, key);
  const limit = deps.config().limits.get(name);
  if (id === undefined || limit === undefined) throw new ProblemError(unknownLimit(name, deps));
  return { id, limit, key };
}

/** Returns the ID of a key's override. It may be stored under another hash of the same key. */
function storedIdOf(name: Static<typeof params>, deps: AccountsDeps): OverrideId {
  const { id, limit, key } = readOverrideName(name, deps);
  const reader = KeyReader.ofLimit(limit);
  const text = reader.normalizeKeyOrId(key);
  const keys = [id.key, reader.idOf(text, 'usual'), reader.idOf(text, 'plain')];
  return { ...id, key: keys.find((each) => deps.records.overrideOf(id.limit, each)) ?? id.key };
}
