/** The fields that a reader wants of JSON, as a tree in which it looks up the names that it meets. */
import { detached } from '../../base/text/detached.ts';
import { foldedName } from '../folded.ts';
import { remembered } from '../remembered.ts';
import type { JsonTokens } from './json-tokens.ts';
import { MAX_TEXT, parseToken } from './json-tokens.ts';

/** A wanted field, and the wanted fields in it, by folded name. */
export interface WantedField {
  /** The fields of a {@link JsonPaths} are numbered from 0. */
  readonly index: number;
  readonly members: Map<string, WantedField>;
  /** The path of the field, if its values are passed to the watcher. */
  watchedPath: string | undefined;
}

/** The wanted fields of any number of texts. Building it takes longer than reading a short text. */
export class JsonPaths {
  readonly root: WantedField = wantedField(0);
  /** The number of fields, including the root and all others on the way to a wanted field. */
  readonly size: number = 1;
  readonly #fields = new Map<string, WantedField>();
  readonly #indexes = new WeakMap<readonly string[], readonly number[]>();

  /**
   * @param paths the wanted fields, such as `usage.total_tokens`
   * @param watched additional wanted fields, whose values `JsonFields.watch` passes on
   */
  constructor(paths: readonly string[], watched: readonly string[] = []) {
    for (const path of [...paths, ...watched]) {
      let field = this.root;
      for (const { folded: name } of namesInPath(path)) {
        const member = field.members.get(name) ?? wantedField(this.size++);
        field.members.set(name, member);
        field = member;
      }
      this.#fields.set(path, field);
      if (watched.includes(path)) field.watchedPath = path;
    }
  }

  /** Returns the field at one of the paths that the constructor has received. */
  at(path: string): WantedField | undefined {
    return this.#fields.get(path);
  }

  /**
   * Returns the index of the field at each path. A path that is not wanted gets the index of the
   * root, which has no name. The result is cached for each array, so pass a constant.
   */
  indexesOf(paths: readonly string[]): readonly number[] {
    let indexes = this.#indexes.get(paths);
    if (indexes === undefined) {
      indexes = paths.map((path) => (this.at(path) ?? this.root).index);
      this.#indexes.set(paths, indexes);
    }
    return indexes;
  }
}

function wantedField(index: number): WantedField {
  return { index, members: new Map(), watchedPath: undefined };
}

/** A name in a path, as it is written and as it is compared. */
interface Name {
  readonly spelling: string;
  readonly folded: string;
}

/** Returns the names in a path such as `usage.total_tokens`. */
export const namesInPath = remembered((path): readonly Name[] =>
  path.split('.').map((spelling) => ({ spelling, folded: foldedName(spelling) })),
);

/** What the name of a member means in one wanted object. */
interface Member {
  readonly parent: WantedField;
  /** The name with its quotes and escapes. */
  readonly token: string;
  readonly spelling: string;
  /** It is undefined if the member is not wanted. */
  readonly wanted: WantedField | undefined;
}

/** A power of two. The responses of all providers together have a few hundred names. */
const CACHED_MEMBERS = 4_096;
/** Longer names would occupy too much memory. */
const MAX_CACHED_TOKEN = 128;

/**
 * Bodies, and the events of a stream, repeat the same few names. This direct-mapped cache finds a
 * name where it lies in the text. A `Map` takes three times as long, because it needs a new string.
 * A collision only costs the time to read the name again.
 */
const recentMembers = new Array<Member | undefined>(CACHED_MEMBERS).fill(undefined);

/** Reads the current token as a name in an object. Returns `undefined` if it is not readable. */
export function memberOf(parent: WantedField, tokens: JsonTokens): Member | undefined {
  if (tokens.bytes > MAX_CACHED_TOKEN) return readMember(parent, tokens.text);

  const position = (tokens.hash() + parent.index) & (CACHED_MEMBERS - 1);
  const recent = recentMembers[position];
  if (recent !== undefined && recent.parent === parent && tokens.equals(recent.token)) {
    return recent;
  }

  const member = readMember(parent, detached(tokens.text));
  recentMembers[position] = member;
  return member;
}

function readMember(parent: WantedField, token: string): Member | undefined {
  const spelling = token.length > MAX_TEXT ? undefined : parseToken(token);
  if (typeof spelling !== 'string') return undefined;
  return { parent, token, spelling, wanted: parent.members.get(foldedName(spelling)) };
}
