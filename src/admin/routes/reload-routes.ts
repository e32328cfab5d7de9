/** The route of the admin API that makes a running instance read its configuration again. */
import { Type } from 'typebox';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AdminDeps } from '../admin-deps.ts';
import type { AdminApp } from '../admin-server.ts';
import { definedFields, timeText } from '../json-values.ts';
import { problems } from '../openapi-problems.ts';

/** Adds `POST /v1/reload`, which responds with 422 if the new configuration was not applied. */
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
              changes: Type.Array(Type.String(), { description: 'One line for each change.' }),
              inForceSince: Type.Optional(
                Type.String({
                  format: 'date-time',
                  description:
                    'When the settings in the file were applied. ' +
                    'Present only if the result is `unchanged`.',
                }),
              ),
              pendingRestart: Type.Optional(
                Type.Array(Type.String(), {
                  description:
                    'The settings that take effect only after a restart. ' +
                    'Present only if the result is `unchanged`.',
                }),
              ),
            },
            {
              description:
                'The configuration file is active. ' +
                'The result `unchanged` means that it was already active before this request.',
            },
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
          detail: 'the new configuration was not applied; the previous one stays active',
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
