/** Parses YAML into documents, within the memory that `yaml-size.ts` assumes for a token. */
import type { Document, SchemaOptions } from 'yaml';
import { Composer, isScalar, Parser } from 'yaml';

/**
 * Returns the first two documents that are not empty, or undefined if the parser gives up.
 * Templates often leave an empty document behind, such as a final `---`.
 */
export function parseDocuments(
  text: string,
  schema: SchemaOptions = {},
): readonly Document.Parsed[] | undefined {
  // Duplicate keys are left to the caller.
  const composer = new Composer({ ...schema, uniqueKeys: false, version: '1.2', strict: true });
  const documents: Document.Parsed[] = [];

  // The parser can create an error for each token, and a stack trace triples its memory.
  // `Reflect.set` does not throw if an application has frozen the built-in objects.
  const { stackTraceLimit } = Error;
  Reflect.set(Error, 'stackTraceLimit', 0);
  try {
    for (const document of composer.compose(new Parser().parse(text))) {
      if (!isEmpty(document)) documents.push(document);
      if (documents.length === 2) break;
    }
    return documents;
  } catch {
    return undefined;
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  }
}

function isEmpty({ contents, errors, warnings }: Document.Parsed): boolean {
  const hasContent = contents !== null && !(isScalar(contents) && contents.value === null);
  return !hasContent && errors.length === 0 && warnings.length === 0;
}
