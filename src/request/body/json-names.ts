/**
 * Reads the names of members. Bodies, and the events of a stream, repeat the same few names, so a
 * direct-mapped cache finds a name where it lies in the text. A `Map` would need a new string for
 * each name. A collision only costs the time to read the name again.
 */
import { detached } from '../../base/text/detached.ts';
import { foldedName } from '../folded.ts';
import type { JsonTokens } from './json-tokens.ts';
import { MAX_TEXT, parseToken } from './json-tokens.ts';

/** A name as it is written, and as it is compared. */
export interface Name {
  readonly spelling: string;
  readonly folded: string;
}

/** A name with the token that has it, which includes quotes and escapes. */
interface NameToken extends Name {
  readonly token: string;
}

/** A power of two. The responses of all providers together have a few hundred names. */
const CACHED_NAMES = 4_096;
/** Longer names would occupy too much memory. */
const MAX_CACHED_TOKEN = 64;

const recentNames = new Array<NameToken | undefined>(CACHED_NAMES).fill(undefined);

/** Reads the current token as a name. Returns `undefined` if it is invalid or too long. */
export function nameOf(tokens: JsonTokens): Name | undefined {
  if (tokens.bytes > MAX_CACHED_TOKEN) return readName(tokens.text);

  const position = tokens.hash() & (CACHED_NAMES - 1);
  const recent = recentNames[position];
  if (recent !== undefined && tokens.equals(recent.token)) return recent;

  const name = readName(detached(tokens.text));
  recentNames[position] = name;
  return name;
}

function readName(token: string): NameToken | undefined {
  const spelling = token.length > MAX_TEXT ? undefined : parseToken(token);
  if (typeof spelling !== 'string') return undefined;
  return { token, spelling, folded: foldedName(spelling) };
}
