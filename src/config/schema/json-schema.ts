/** Describes the configuration file as a JSON Schema. */

import { fileSettings } from './file.ts';

/**
 * JSON Schema of the configuration file, for editors and `sluice schema`. Draft 7 has the best
 * support in editors.
 */
export function configJsonSchema(): Readonly<Record<string, unknown>> {
  return {
    $schema: 'http://json-schema.org/draft-07/schema#',
    $id: 'urn:sluice:config',
    title: 'Sluice configuration',
    ...fileSettings.schema,
    anyOf: ['routes', 'rateLimitService'].map((key) => ({
      properties: { [key]: {} },
      required: [key],
    })),
  };
}

/** The output of `sluice schema`. */
export function printedSchema(): string {
  return JSON.stringify(configJsonSchema(), null, 2);
}
