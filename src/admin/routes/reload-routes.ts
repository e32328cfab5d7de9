/** The route of the admin API that makes a running instance read its configuration again. */
import { Type } from 'typebox';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AdminDeps } from '../admin-deps.ts';
import type { AdminApp } from '../admin-server.ts';
import { definedFields, timeText } from '../json-values.ts';
import { problems } from '../openapi-problems.ts';

/** Adds `POST /v1/reload`, which responds with 422 if the new configuration has errors. */
export function reloadRoutes(app: AdminApp, deps: AdminDeps): void {
  app.post(
    '/v1/reload',
    {
      schema: {
        tags: ['configuration'],
        operationId: 'reload',
        summary: 'Reload the configuration',
        response: {
          200: Type.Object(
            {
              result: Type.Union([Type.Literal('success'), Type.Literal('unchanged')]),
              changes: Type.Array(Type.String(), { description: 'One line each.' }),
              inForceSince: Type.Optional(
                Type.String({
                  format: 'date-time',
                  description: 'With unchanged: when the settings of the file were applied.',
                }),
              ),
              pendingRestart: Type.Optional(
                Type.Array(Type.String(), {
                  description: 'With unchanged: settings that take effect only after a restart.',
                }),
              ),
            },
            { description: 'The file is in force. unchanged: it already was before this request.' },
          ),
          ...problems(400, 401, 413, 415, 422),
        },
      },
    },
    async ({ by }) => {
      deps.logger.info({ by }, 'reload requested');
      const { result, errors, changes, inForceSince, pendingRestart } = await deps.reload();
      if (result === 'failure') {
        throw new ProblemError({
          status: 422,
          detail: 'the new configuration has errors; the previous one stays active',
          errors: errors ?? [],
        });
      }
      return {
        result,
        changes: [...(changes ?? [])],
        ...definedFields({
          inForceSince: inForceSince === undefined ? undefined : timeText(inForceSince),
          pendingRestart: pendingRestart && [...pendingRestart],
        }),
      };
    },
  );
}
