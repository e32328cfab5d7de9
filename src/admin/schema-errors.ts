/** Describes why a request does not have the schema of its route, and how to fix it. */
import type { FastifySchemaValidationError } from 'fastify';
import type { Problem } from '../http/problems/problem-error.ts';

/** How to write the field `expires`, or any other time. */
export const TIME_HINT = 'write a time such as 2030-01-31T00:00:00Z or 2030-01-31T00:00:00+01:00';

/** Matches a name that may be quoted. Any other name could be a misplaced API key. */
const FIELD_NAME = /^[a-z][a-zA-Z_]{0,19}$/;

/** An error of Ajv. With the option `verbose`, it has the schema that the value has failed. */
interface SchemaError extends FastifySchemaValidationError {
  readonly parentSchema?: { readonly properties?: object };
}

/**
 * Returns the problem for an error whose own message lacks the field or the fix, or `undefined` if
 * that message is enough.
 * @param subject where the error is, such as `body/expires`
 */
export function schemaProblemOf(error: SchemaError, subject: string): Problem | undefined {
  const { keyword, params, message, parentSchema } = error;
  const detail = `${subject} ${message}`;
  if (params['format'] === 'date-time') return { status: 400, detail, hint: TIME_HINT };

  const { allowedValues, additionalProperty } = params;
  if (Array.isArray(allowedValues)) {
    return { status: 400, detail, hint: `use one of: ${allowedValues.join(', ')}` };
  }
  if (keyword !== 'additionalProperties') return undefined;

  const name = String(additionalProperty);
  const field = FIELD_NAME.test(name) ? `the unknown field "${name}"` : 'an unknown field';
  const known = Object.keys(parentSchema?.properties ?? {});
  const hint = known.length === 0 ? 'remove it' : `use only these fields: ${known.join(', ')}`;
  return { status: 400, detail: `${subject} has ${field}`, hint };
}
