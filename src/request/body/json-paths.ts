/** The fields that a reader wants of JSON, as a tree of their names. */
import { BoundedCache } from '../../base/bounded-cache.ts';
import { foldedName } from '../folded.ts';
import { remembered } from '../remembered.ts';
import type { Name } from './json-names.ts';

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

/** Returns the names in a path such as `usage.total_tokens`. */
export const namesInPath = remembered((path): readonly Name[] =>
  path.split('.').map((spelling) => ({ spelling, folded: foldedName(spelling) })),
);

/** Clients choose the paths by the conditions that they meet. A tree can take over 10 kB. */
const MAX_RECENT_TREES = 64;
const treesByArray = new WeakMap<readonly string[], JsonPaths>();
const treesByContent = new BoundedCache<string, JsonPaths>(MAX_RECENT_TREES);

/**
 * Returns a tree that all requests with these paths share. Most routes always pass the same array,
 * but a route with conditions creates an array for each request.
 */
export function jsonPathsOf(paths: readonly string[]): JsonPaths {
  const known = treesByArray.get(paths);
  if (known !== undefined) return known;

  const content = JSON.stringify(paths);
  const tree = treesByContent.get(content) ?? new JsonPaths(paths);
  treesByContent.set(content, tree);
  treesByArray.set(paths, tree);
  return tree;
}
