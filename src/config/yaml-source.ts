/** Parses YAML, and resolves aliases, merge keys and duplicate keys with bounded effort. */
import type { Alias, Document, Node, ParsedNode, YAMLError, YAMLMap } from 'yaml';
import { isAlias, isCollection, isMap, isScalar, isSeq, parseAllDocuments, visit } from 'yaml';
import type { ConfigErrorList, ErrorDescription } from './config-errors.ts';

/** Parsed YAML. */
export interface YamlSource {
  readonly root: Node | undefined;
  /** The target of each alias. */
  readonly aliases: ReadonlyMap<Alias, Node>;
}

/**
 * Messages for the error codes of the parser. Its own messages quote the text, which may contain
 * secrets.
 */
const SYNTAX: Readonly<Record<string, Omit<ErrorDescription, 'code'>>> = {
  BAD_COLLECTION_TYPE: { message: 'this YAML tag does not fit its value' },
  BAD_DIRECTIVE: {
    message: 'this YAML directive is not known',
    hint: 'a line that starts with % is a directive',
  },
  BAD_DQ_ESCAPE: {
    message: 'this escape sequence does not exist',
    hint: "write \\\\ for a backslash, or use '…'",
  },
  BAD_INDENT: { message: 'the indentation is wrong here', hint: 'align the keys of a map' },
  BAD_PROP_ORDER: { message: 'an anchor or tag is in the wrong place' },
  BAD_SCALAR_START: {
    message: 'a plain value cannot start with this character',
    hint: 'put the value in quotes',
  },
  BLOCK_AS_IMPLICIT_KEY: {
    message: 'a map or list cannot start here',
    hint: 'check the indentation, and quote a value that holds ": "',
  },
  BLOCK_IN_FLOW: { message: 'indented maps and lists cannot be inside { } or [ ]' },
  KEY_OVER_1024_CHARS: { message: 'a key is longer than 1024 characters' },
  MISSING_CHAR: {
    message: 'a character is missing here',
    hint: 'a key is followed by ": ", an entry of [ ] or { } by ","',
  },
  MULTILINE_IMPLICIT_KEY: { message: 'a key must be on one line', hint: 'is a ":" missing?' },
  UNEXPECTED_TOKEN: {
    message: 'this is not expected here',
    hint: 'check quotes, brackets and indentation',
  },
};

/** Usually caused by an unquoted pattern such as *.example.com. */
const BAD_ALIAS: ErrorDescription = {
  code: 'bad-alias',
  message: 'a plain value that starts with * is a YAML alias, but its anchor is not defined',
  hint: 'quote patterns: "*…"',
};

/** Parses `text`. Reports only the first syntax error, because it usually causes others. */
export function parseYaml(text: string, errors: ConfigErrorList): YamlSource {
  const nothing = { root: undefined, aliases: new Map() };
  let documents: readonly Document.Parsed<ParsedNode>[];
  try {
    // Duplicate keys are found by our own reader, with better messages.
    const parsed = parseAllDocuments(text, {
      prettyErrors: false,
      uniqueKeys: false,
      version: '1.2',
      strict: true,
    });
    documents = Array.isArray(parsed) ? parsed : [];
  } catch {
    errors.add(0, '', { code: 'syntax', message: 'this is not YAML' });
    return nothing;
  }
  const [document, second] = documents;
  const root = document?.contents ?? undefined;
  const deep = firstTooDeep(root);
  if (deep !== undefined) {
    errors.add(deep, '', {
      code: 'too-deep',
      message: 'values are nested too deeply',
      hint: 'no setting is nested this deeply',
    });
    return nothing;
  }
  const first = documents
    .flatMap((d) => [...d.errors, ...d.warnings])
    .sort((a, b) => a.pos[0] - b.pos[0])[0];
  if (first !== undefined) reportSyntax(first, text, root, errors);
  else if (second !== undefined) {
    const at = text.lastIndexOf('---', second.contents?.range[0] ?? text.length);
    errors.add(at < 0 ? text.length : at, '', {
      code: 'several-documents',
      message: 'the file contains a second YAML document',
      hint: 'remove the --- line',
    });
    return nothing;
  } else if (root === undefined || (isScalar(root) && root.value === null)) {
    errors.add(0, '', {
      code: 'empty',
      message: 'the configuration is empty',
      hint: 'it needs at least upstreams and routes',
    });
    return nothing;
  }
  return { root, aliases: document === undefined ? new Map() : resolveAliases(document) };
}

function reportSyntax(
  error: YAMLError,
  text: string,
  root: Node | undefined,
  errors: ConfigErrorList,
): void {
  const at = error.pos[0];
  switch (error.code) {
    case 'TAB_AS_INDENT':
      errors.add(at, '', {
        code: 'tab',
        message: 'this line is indented with a tab',
        hint: 'use spaces',
      });
      return;
    case 'BAD_ALIAS':
      errors.add(at, '', BAD_ALIAS);
      return;
    case 'TAG_RESOLVE_FAILED':
      errors.add(at, '', {
        code: 'unknown-tag',
        message: 'this YAML tag is not supported',
        hint: 'quote a value that starts with !',
      });
      return;
    default: {
      const open = unclosed(text, root, at);
      if (open !== undefined) {
        errors.add(open, '', { code: 'syntax', message: `this ${text[open]} is never closed` });
      } else
        errors.add(at, '', {
          code: 'syntax',
          ...(SYNTAX[error.code] ?? { message: 'this is not YAML' }),
        });
    }
  }
}

/** Maximum nesting depth. The schema needs about a dozen levels. */
const MAX_DEPTH = 100;

/**
 * The position of the first value that is nested too deeply. The limit of the parser depends on the
 * stack size.
 */
function firstTooDeep(root: Node | undefined): number | undefined {
  let found: number | undefined;
  if (root === undefined) return undefined;
  visit(root, {
    Node(_key, node, path) {
      if (path.length <= MAX_DEPTH) return undefined;
      found = node.range?.[0] ?? 0;
      return visit.BREAK;
    },
  });
  return found;
}

/** The position of the opening quote or bracket whose end is missing at `at`. */
function unclosed(text: string, root: Node | undefined, at: number): number | undefined {
  let found: number | undefined;
  if (root === undefined) return undefined;
  visit(root, {
    Node(_key, node) {
      const range = node.range;
      if (range === null || range === undefined || range[0] >= at || range[1] < at)
        return undefined;
      const first = text[range[0]];
      const last = text[range[1] - 1];
      const quoted =
        isScalar(node) &&
        (first === '"' || first === "'") &&
        (last !== first || range[1] - range[0] === 1);
      const flow = isCollection(node) && node.flow === true;
      const open = flow && last !== (first === '{' ? '}' : ']');
      if (quoted || open) found = range[0];
      return undefined;
    },
  });
  return found;
}

/** Finds the target of each alias, the last anchor of its name before it, in one pass. */
function resolveAliases(document: Document.Parsed<ParsedNode>): Map<Alias, Node> {
  const anchors = new Map<string, Node>();
  const aliases = new Map<Alias, Node>();
  visit(document, {
    Node(_key, node) {
      if (isAlias(node)) {
        const target = anchors.get(node.source);
        if (target !== undefined) aliases.set(node, target);
      } else if (node.anchor !== undefined) anchors.set(node.anchor, node);
    },
  });
  return aliases;
}

/** Maximum number of values that aliases expand to. Protects against alias bombs. */
const MAX_EXPANDED = 100_000;

/** An entry of a map. */
export interface Entry {
  readonly keyAt: number;
  readonly value: Node | null;
}

type Report = (offset: number, path: string, error: ErrorDescription) => unknown;

export class YamlMaps {
  readonly #source: YamlSource;
  readonly #mask: EnvMask;
  readonly #report: Report;
  /** Targets of the aliases that are currently being read. */
  readonly #active = new Set<Node>();
  #expanded = 0;
  #exploded = false;

  constructor(source: YamlSource, mask: EnvMask, report: Report) {
    this.#source = source;
    this.#mask = mask;
    this.#report = report;
  }

  /**
   * Calls `read` with `node`, or with the target if it is an alias. Returns undefined after
   * reporting an error.
   */
  resolve<T>(node: Node, path: string, read: (node: Node) => T): T | undefined {
    if (this.#active.size > 0 && !this.#withinBounds(node, path)) return undefined;
    if (!isAlias(node)) return read(node);
    const at = node.range?.[0] ?? 0;
    const target = this.#source.aliases.get(node);
    if (target === undefined) {
      this.#report(at, path, BAD_ALIAS);
      return undefined;
    }
    if (this.#active.has(target)) {
      this.#report(at, path, { code: 'alias-loop', message: 'this alias refers to itself' });
      return undefined;
    }
    this.#active.add(target);
    try {
      return this.resolve(target, path, read);
    } finally {
      this.#active.delete(target);
    }
  }

  #withinBounds(node: Node, path: string): boolean {
    if (++this.#expanded < MAX_EXPANDED) return true;
    if (!this.#exploded) {
      const hint = `the maximum is ${MAX_EXPANDED} values`;
      this.#report(node.range?.[0] ?? 0, path, {
        code: 'alias-bomb',
        message: 'aliases expand to too many values',
        hint,
      });
    }
    this.#exploded = true;
    return false;
  }

  /** The entries of a map, its own before merged ones. Reports duplicate keys. */
  entries(map: YAMLMap, path: string): ReadonlyMap<string, Entry> {
    const own = new Map<string, Entry>();
    const merged: Node[] = [];
    for (const pair of map.items) {
      const key = pair.key as Node | null;
      const value = pair.value as Node | null;
      const keyAt = key?.range?.[0] ?? map.range?.[0] ?? 0;
      if (isScalar(key) && key.source === '<<' && key.type === 'PLAIN' && value !== null) {
        merged.push(value);
        continue;
      }
      const name =
        isScalar(key) && key.value !== null
          ? this.#mask.unmask(String(key.source ?? key.value))
          : undefined;
      if (name === undefined) {
        this.#report(keyAt, path, { code: 'bad-key', message: 'a key must be plain text' });
      } else if (own.has(name)) {
        const hint = 'keep one of them';
        this.#report(keyAt, path, {
          code: 'duplicate-key',
          message: `"${name.slice(0, 60)}" is already set above`,
          hint,
        });
      } else own.set(name, { keyAt, value });
    }
    for (const value of merged) this.#merge(value, own, path);
    return own;
  }

  #merge(written: Node, into: Map<string, Entry>, path: string): void {
    this.resolve(written, path, (node) => {
      if (isSeq(node)) {
        for (const item of node.items as (Node | null)[])
          if (item !== null) this.#merge(item, into, path);
      } else if (isMap(node)) {
        const entries = this.entries(node, path);
        this.#expanded += entries.size;
        for (const [key, entry] of entries) if (!into.has(key)) into.set(key, entry);
      } else {
        const hint = 'use <<: *name, where &name marks a map';
        this.#report(node.range?.[0] ?? 0, path, {
          code: 'bad-merge',
          message: '<< can only merge maps',
          hint,
        });
      }
    });
  }
}

/**
 * Environment variables, `${NAME}` and `${NAME:-default}`, are inserted after parsing, so that
 * their values cannot change the structure. But inside a flow map (`{ token: ${NAME} }`), the brace
 * of a reference would end the map. Before parsing, the special characters of references are
 * therefore replaced by marks: characters of Unicode's private use area that the text does not
 * contain. Each mark replaces one UTF-16 code unit, so positions stay correct.
 */

export type Env = Readonly<Record<string, string | undefined>>;

export type Substitution =
  | { readonly kind: 'none' }
  /** `referred`: the text contains the value of a variable, and not only escapes. */
  | { readonly kind: 'text'; readonly text: string; readonly referred: boolean }
  | { readonly kind: 'unset'; readonly name: string }
  | { readonly kind: 'syntax'; readonly reference: string };

const NAME = '[A-Za-z_][A-Za-z0-9_]*';
/** A default ends with its line. It has no quotes, because they may end the YAML scalar. */
const DEFAULT = String.raw`:-[^{}"'\r\n]*`;
/** Other text between braces. It is masked too, so that it is reported as an invalid reference. */
const OTHER = String.raw`[^\s{}"',#[\]]*`;
/** An escaped reference, or a reference. If the rest does not match, only `$${` or `${`. */
const MASKABLE = new RegExp(
  String.raw`\$\$\{(?:${NAME}(?:${DEFAULT})?\})?|\$\{(?:(?:${NAME}${DEFAULT}|${OTHER})\})?`,
  'g',
);
/** The text between the braces of a valid reference: its name, and its default. */
const VALID_CONTENT = new RegExp(`^(${NAME})(?::-([^{}]*))?$`);

/** Characters that YAML would interpret within a default, such as in `[::1]:8080`. */
const PUNCTUATION = ' \t,#[]';
const PRIVATE_USE = { from: 0xe000, to: 0xf8ff };

/** Masks the references of a text. */
export class EnvMask {
  /** The text to parse, with the length of the original. */
  readonly masked: string;
  /** The character for which each mark stands. */
  readonly #originals = new Map<string, string>();
  readonly #punctuationMarks = new Map<string, string>();
  /** The marks for `${` and `}`. */
  readonly #reference: Delimiters;
  /** The marks for `$${` and `}`. */
  readonly #escape: Delimiters;
  readonly #anyMark: RegExp;
  /** A masked reference, the masked start of an escape, or any other mark. */
  readonly #token: RegExp;

  constructor(text: string) {
    const unused = unusedCharacters(text);
    const newMark = (original: string): string => {
      const mark = unused.next().value;
      this.#originals.set(mark, original);
      return mark;
    };
    this.#reference = { start: newMark('$') + newMark('{'), end: newMark('}') };
    this.#escape = { start: newMark('$') + newMark('$') + newMark('{'), end: newMark('}') };
    for (const character of PUNCTUATION) this.#punctuationMarks.set(character, newMark(character));

    const { start, end } = this.#reference;
    const anyMark = `[${[...this.#originals.keys()].join('')}]`;
    const reference = `${start}(?:([^${end}]*)${end})?`;
    this.#anyMark = new RegExp(anyMark);
    this.#token = new RegExp(`${reference}|${this.#escape.start}|${anyMark}`, 'g');
    this.masked = text.replace(MASKABLE, (found) => this.#mask(found));
  }

  #mask(found: string): string {
    const { start, end } = found.startsWith('$$') ? this.#escape : this.#reference;
    if (!found.endsWith('}')) return start;
    return start + translate(found.slice(start.length, -1), this.#punctuationMarks) + end;
  }

  /** Restores the original text. */
  unmask(masked: string): string {
    return this.#anyMark.test(masked) ? translate(masked, this.#originals) : masked;
  }

  /** Restores the original text for a message, without defaults, because they may be secret. */
  show(masked: string): string {
    return this.unmask(masked).replace(/(\$\{\w*:-)[^}]+/g, '$1…');
  }

  /**
   * Returns the value of a masked scalar, or `none` if it contains neither references nor escapes.
   * As in a POSIX shell, a default applies if its variable is unset or empty.
   */
  substitute(masked: string, env: Env): Substitution {
    if (!this.#anyMark.test(masked)) return { kind: 'none' };

    let error: Substitution | undefined;
    let referred = false;
    const text = masked.replace(this.#token, (found, content: string | undefined) => {
      if (found === this.#escape.start) return '${';
      if (!found.startsWith(this.#reference.start)) return this.unmask(found);

      referred = true;
      const parts = content === undefined ? null : VALID_CONTENT.exec(this.unmask(content));
      const [, name, defaultValue] = parts ?? [];
      if (name === undefined) {
        error ??= { kind: 'syntax', reference: this.show(found) };
        return found;
      }

      const value = Object.hasOwn(env, name) ? env[name] : undefined;
      if (defaultValue !== undefined) return value || defaultValue;
      if (value !== undefined) return value;
      error ??= { kind: 'unset', name };
      return found;
    });
    return error ?? { kind: 'text', text, referred };
  }
}

interface Delimiters {
  readonly start: string;
  readonly end: string;
}

/** Replaces the characters that are keys of `replacements`. */
function translate(text: string, replacements: ReadonlyMap<string, string>): string {
  return Array.from(text, (character) => replacements.get(character) ?? character).join('');
}

/** Yields the characters of the private use area that `text` does not contain. */
function* unusedCharacters(text: string): Generator<string, never> {
  for (let code = PRIVATE_USE.from; code <= PRIVATE_USE.to; code++) {
    const character = String.fromCharCode(code);
    if (!text.includes(character)) yield character;
  }
  // If a text contains almost all 6,400 characters, some of them are mistaken for marks.
  for (let code = PRIVATE_USE.to; ; code--) yield String.fromCharCode(code);
}
