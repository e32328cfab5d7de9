/** `sluice schema`: gives editors and validators the JSON Schema of the configuration. */
import { printedSchema } from '../../config/schema/json-schema.ts';
import { print } from '../program.ts';

/** Prints the schema. Returns the exit code. */
export async function schemaCommand(): Promise<number> {
  await print(`${printedSchema()}\n`);
  return 0;
}
