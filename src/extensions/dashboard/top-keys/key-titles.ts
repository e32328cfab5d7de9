/** How `sluice top` prints a key, and how a search recognizes the key that an operator copies. */
import { printable } from '../../../base/text/printable.ts';

/** A key in the response to `GET /v1/top`. */
export interface TitledKey {
  readonly key: string;
  /** The key with the values that its limit shows. */
  readonly name?: string;
  /** The label in the record of the customer or the team. */
  readonly label?: string;
  /** The team in the record of the customer. */
  readonly team?: string;
  /** The plan of the limit that applies to the key. */
  readonly plan?: string;
  readonly overridden?: boolean;
}

/** Returns the name or the ID of a key, followed by its customer and its plan. */
export function titleOf(entry: TitledKey): string {
  const { label, team, plan, overridden } = entry;
  const literal = nameOf(entry);
  const notes = [
    label ?? (team && `team ${team}`),
    plan && `plan ${plan}`,
    overridden && 'override',
  ].filter(Boolean);
  return notes.length === 0 ? literal : `${literal} (${notes.join(', ')})`;
}

/** Returns whether `sluice top` prints a key as this text, with or without its notes. */
export function isShownAs(entry: TitledKey, text: string): boolean {
  // On a narrow screen, `…` replaces the start of a source.
  const [start = '', end = ''] = text.split('…');
  const hasShortSource = end.includes('=');
  return [nameOf(entry), titleOf(entry)]
    .map(printable)
    .some(
      (shown) =>
        shown === text || (hasShortSource && shown.startsWith(start) && shown.endsWith(end)),
    );
}

function nameOf({ key, name = key }: TitledKey): string {
  // A key that an operator copies to `sluice block` must not become a pattern.
  return name.replaceAll('*', '%2A');
}
