/** Remembers where each setting was written, so that later checks can point at it. */

/**
 * The offset of each setting in its source, by path, such as `limits/per-client/rate/0`. A setting
 * that was not written has the offset of the nearest section around it that was.
 */
export class Places {
  readonly #values = new Map<string, number>();
  readonly #keys = new Map<string, number>();
  readonly #references = new Map<string, string>();

  /** Records where the value of a setting starts. */
  setValue(path: string, offset: number): void {
    this.#values.set(path, offset);
  }

  /** Records where the key of a setting starts. */
  setKey(path: string, offset: number): void {
    this.#keys.set(path, offset);
  }

  /** Records that a value comes from the environment, and the text that refers to the variable. */
  setReference(path: string, text: string): void {
    this.#references.set(path, text);
  }

  /** Returns whether the setting is in the source, and not a default. */
  written(path: string): boolean {
    return this.#values.has(path);
  }

  /** Returns the path of an entry of a list. A single entry may be written without the list. */
  ofEntry(listPath: string, index: number): string {
    const path = childPath(listPath, String(index));
    return this.written(path) ? path : listPath;
  }

  /** Returns the offset of the value of a setting. */
  valueAt(path: string): number {
    const offset = this.#values.get(path);
    if (offset !== undefined) return offset;

    const parent = parentOf(path);
    return parent === undefined ? 0 : this.valueAt(parent);
  }

  /** Returns the offset of the key of a setting. An entry of a list counts as its own key. */
  keyAt(path: string): number {
    const offset = this.#keys.get(path) ?? this.#values.get(path);
    if (offset !== undefined) return offset;

    const parent = parentOf(path);
    return parent === undefined ? 0 : this.keyAt(parent);
  }

  /**
   * Quotes `value` for a message. If it comes from the environment, returns the reference instead,
   * because the value may be secret.
   */
  show(path: string, value: string): string {
    return this.#references.get(path) ?? `"${value}"`;
  }
}

/** Returns the path of a setting within the section at `path`. The root has the empty path. */
export function childPath(path: string, key: string): string {
  return path === '' ? key : `${path}/${key}`;
}

/** Returns undefined for a setting at the top level. */
function parentOf(path: string): string | undefined {
  const slash = path.lastIndexOf('/');
  return slash < 0 ? undefined : path.slice(0, slash);
}
