/**
 * Finds the first of many patterns that matches a string, without trying each of them. A list of
 * bots or of paths has hundreds of patterns, and most requests match none.
 *
 * A glob can only match a string that has its literal pieces. The index files each glob under one
 * piece: its start (`admin-*`), else its end (`*.php`), else three of its characters (`*GPTBot*`).
 * It only rules patterns out, and the caller tests those that remain. Globs that share their start,
 * such as `user-*.json` and `user-*.xml`, are still tested one after another.
 */

/** An item, and its position among all items. */
interface Entry<Item> {
  readonly order: number;
  readonly item: Item;
}

/** Entries in ascending order. */
type Group<Item> = Entry<Item>[];

/** The groups of literal pieces, by the length of the piece and then by the piece. */
type GroupsByPiece<Item> = Map<number, Map<string, Group<Item>>>;

/** Testing fewer patterns is as fast as a lookup in the index. */
const MIN_INDEXED = 8;

const TRIGRAM_LENGTH = 3;
/** Three characters of ten bits fit into a small integer. Other trigrams can share a group. */
const CHARACTER_BITS = 10;
const CHARACTER_MASK = (1 << CHARACTER_BITS) - 1;
/** The search for one piece takes about as long as looking up this number of trigrams. */
const TRIGRAMS_PER_SEARCH = 4;

/** Items with a glob each, in the order in which they were added. */
export class GlobIndex<Item> {
  readonly #all: Group<Item> = [];
  readonly #byStart: GroupsByPiece<Item> = new Map();
  readonly #byEnd: GroupsByPiece<Item> = new Map();
  /** The globs that start and end with `*`. Each of them is also in `#byTrigram`. */
  readonly #inner: Group<Item> = [];
  readonly #byTrigram = new Map<number, Group<Item>>();
  /** The globs without a piece that rules a string out. */
  readonly #unindexed: Group<Item> = [];

  /**
   * Adds an item that can only match the strings of a glob.
   *
   * @param pieces the literal pieces around the wildcards, or none if any string could match
   */
  add(pieces: readonly string[], item: Item): void {
    const entry = { order: this.#all.length, item };
    this.#all.push(entry);

    const start = pieces[0];
    const end = pieces.at(-1);
    if (start) groupOf(this.#byStart, start).push(entry);
    else if (end) groupOf(this.#byEnd, end).push(entry);
    else this.#addInner(pieces, entry);
  }

  /** Returns the first item for which `matches` holds. It calls `matches` at most once per item. */
  find(text: string, matches: (item: Item) => boolean): Item | undefined {
    if (this.#all.length < MIN_INDEXED) return earliest(this.#all, undefined, matches)?.item;

    let first = earliest(this.#unindexed, undefined, matches);
    for (const [length, groups] of this.#byStart) {
      first = earliest(groups.get(text.slice(0, length)), first, matches);
    }
    for (const [length, groups] of this.#byEnd) {
      first = earliest(groups.get(text.slice(-length)), first, matches);
    }
    for (const group of this.#innerGroupsOf(text)) first = earliest(group, first, matches);
    return first?.item;
  }

  /** Chooses the least used trigram, because most names of bots contain `bot`. */
  #addInner(pieces: readonly string[], entry: Entry<Item>): void {
    let best: { readonly trigram: number; readonly group: Group<Item> } | undefined;
    for (const piece of pieces) {
      for (let at = 0; at + TRIGRAM_LENGTH <= piece.length; at++) {
        const trigram = trigramAt(piece, at);
        const group = this.#byTrigram.get(trigram) ?? [];
        if (best === undefined || group.length < best.group.length) best = { trigram, group };
      }
    }
    if (best === undefined) {
      this.#unindexed.push(entry);
      return;
    }

    best.group.push(entry);
    this.#byTrigram.set(best.trigram, best.group);
    this.#inner.push(entry);
  }

  #innerGroupsOf(text: string): Iterable<Group<Item>> {
    if (text.length > this.#inner.length * TRIGRAMS_PER_SEARCH) return [this.#inner];

    // A client can repeat a trigram, which must not repeat the tests of its group.
    const groups = new Set<Group<Item>>();
    for (let at = 0; at + TRIGRAM_LENGTH <= text.length; at++) {
      const group = this.#byTrigram.get(trigramAt(text, at));
      if (group !== undefined) groups.add(group);
    }
    return groups;
  }
}

/** Returns the first entry of a group that matches, unless `known` comes before it. */
function earliest<Item>(
  group: Group<Item> | undefined,
  known: Entry<Item> | undefined,
  matches: (item: Item) => boolean,
): Entry<Item> | undefined {
  if (group === undefined) return known;

  for (const entry of group) {
    if (known !== undefined && known.order < entry.order) break;
    if (matches(entry.item)) return entry;
  }
  return known;
}

function groupOf<Item>(byLength: GroupsByPiece<Item>, piece: string): Group<Item> {
  const groups = byLength.get(piece.length) ?? new Map<string, Group<Item>>();
  byLength.set(piece.length, groups);
  const group = groups.get(piece) ?? [];
  groups.set(piece, group);
  return group;
}

function trigramAt(text: string, at: number): number {
  let trigram = 0;
  for (let i = at; i < at + TRIGRAM_LENGTH; i++) {
    trigram = (trigram << CHARACTER_BITS) | (text.charCodeAt(i) & CHARACTER_MASK);
  }
  return trigram;
}
