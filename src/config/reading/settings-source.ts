/**
 * Settings as they were written, before the schema is applied. They come from the text of a file
 * (`yaml-source.ts`) or from an object (`object-source.ts`), and `config-reader.ts` reads both.
 */
import type { Alias, Node } from 'yaml';
import type { WrittenText } from './env-references.ts';

/** A tree of maps, lists and scalars, in the classes of the `yaml` package. */
export interface SettingsSource {
  /** Undefined if the source could not be parsed at all. */
  readonly root: Node | undefined;
  /** The target of each alias. */
  readonly aliases: ReadonlyMap<Alias, Node>;
  /** Returns the name that the key of a map stands for. */
  readKey(text: string): string;
  /** Returns what a string value stands for. It may refer to environment variables. */
  readText(text: string): WrittenText;
}

/** Maximum nesting depth of a source. The schema needs about a dozen levels. */
export const MAX_DEPTH = 100;

/** The error for a source that exceeds {@link MAX_DEPTH}. */
export const TOO_DEEP = {
  code: 'too-deep',
  message: 'values are nested too deeply',
  hint: 'no setting is nested this deeply',
} as const;

/** Returns where a node starts in its source, or the start of the source if there is no node. */
export function offsetOf(node: Node | null | undefined): number {
  return node?.range?.[0] ?? 0;
}
