/** Parses the YAML of a configuration file, and explains its syntax errors. */
import type { Alias, Document, Node, YAMLError } from 'yaml';
import { isAlias, isCollection, isScalar, visit } from 'yaml';
import type { ConfigErrorList, ErrorDescription } from '../config-errors.ts';
import type { Env } from './env-references.ts';
import { EnvMask } from './env-references.ts';
import type { SettingsSource } from './settings-source.ts';
import { MAX_DEPTH, offsetOf, TOO_DEEP } from './settings-source.ts';
import { parseDocuments } from './yaml-documents.ts';
import { BAD_ALIAS } from './yaml-maps.ts';
import { findTokenPastLimit, MAX_TOKENS } from './yaml-size.ts';

/**
 * Messages for the error codes of the parser. Its own messages quote the text, which may contain
 * secrets.
 */
const SYNTAX_ERRORS: Readonly<Record<string, Omit<ErrorDescription, 'code'>>> = {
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
    message: 'an unquoted value cannot start with this character',
    hint: 'put the value in quotes',
  },
  BLOCK_AS_IMPLICIT_KEY: {
    message: 'a map or list cannot start here',
    hint: 'check the indentation, and quote any value that contains ": "',
  },
  BLOCK_IN_FLOW: { message: 'indented maps and lists cannot be inside { } or [ ]' },
  KEY_OVER_1024_CHARS: { message: 'a key is longer than 1024 characters' },
  MISSING_CHAR: {
    message: 'the indentation is wrong here, or a character is missing',
    hint:
      'align the keys of a map and the entries of a list; write ": " after each key, "- " before ' +
      'each entry of a list, and "," between the entries in [ ] or { }',
  },
  MULTILINE_IMPLICIT_KEY: { message: 'a key must be on one line', hint: 'is a ":" missing?' },
  UNEXPECTED_TOKEN: {
    message: 'this is not expected here',
    hint: 'check quotes, brackets and indentation',
  },
};

/** Errors of the parser that have a code of their own in our reports. */
const ERRORS_WITH_OWN_CODE: Readonly<Record<string, ErrorDescription>> = {
  BAD_ALIAS,
  TAB_AS_INDENT: { code: 'tab', message: 'this line is indented with a tab', hint: 'use spaces' },
  TAG_RESOLVE_FAILED: {
    code: 'unknown-tag',
    message: 'this YAML tag is not supported',
    hint: 'quote a value that starts with !',
  },
};

const UNQUOTED_PLACEHOLDER: ErrorDescription = {
  code: 'syntax',
  message: 'inside [ ] or { }, an unquoted value cannot contain {',
  hint: 'put the value in quotes, as in "/users/{id}"',
};

/** Text that is copied from a web page often has these spaces. They are not white space in YAML. */
const NO_BREAK_SPACE: ErrorDescription = {
  code: 'syntax',
  message: 'this is a no-break space',
  hint: 'replace it with an ordinary space',
};

const TOO_MANY_TOKENS: ErrorDescription = {
  code: 'too-large',
  message: `the file is too large from here on, because it has more than ${MAX_TOKENS} YAML tokens`,
  hint: 'set overrides and customers with the admin API, and list IP addresses in { file: PATH }',
};

const NOT_YAML: ErrorDescription = { code: 'syntax', message: 'this is not YAML' };

/**
 * Parses `text`, whose values may refer to the variables of `env`. Reports only the first syntax
 * error, because it usually causes others. The source can have a root despite a syntax error.
 */
export function yamlSource(text: string, env: Env, errors: ConfigErrorList): SettingsSource {
  const mask = new EnvMask(text);
  const root = parseRoot(mask.masked, errors);
  return {
    root,
    aliases: root === undefined ? new Map() : targetsOfAliases(root),
    readKey: (masked) => mask.unmask(masked),
    readText: (masked) => mask.read(masked, env),
  };
}

/** Returns the content of the only document, or undefined if nothing of it can be read. */
function parseRoot(text: string, errors: ConfigErrorList): Node | undefined {
  const tooLargeAt = findTokenPastLimit(text, MAX_TOKENS);
  if (tooLargeAt !== undefined) {
    errors.add(tooLargeAt, '', TOO_MANY_TOKENS);
    return undefined;
  }

  const documents = parseDocuments(text);
  if (documents === undefined) {
    errors.add(0, '', NOT_YAML);
    return undefined;
  }

  const [document, secondDocument] = documents;
  const root = document?.contents ?? undefined;
  const tooDeepAt = root && findTooDeep(root);
  if (tooDeepAt !== undefined) {
    errors.add(tooDeepAt, '', TOO_DEEP);
    return undefined;
  }

  const problems = documents.flatMap((parsed) => [...parsed.errors, ...parsed.warnings]);
  const [firstProblem] = problems.sort((a, b) => a.pos[0] - b.pos[0]);
  if (firstProblem !== undefined) {
    reportSyntaxError(firstProblem, text, root, errors);
    return root;
  }

  if (secondDocument !== undefined) {
    errors.add(separatorBefore(secondDocument, text), '', {
      code: 'several-documents',
      message: 'the file contains a second YAML document',
      hint: 'remove the --- line',
    });
    return undefined;
  }

  if (root === undefined) {
    errors.add(0, '', {
      code: 'empty',
      message: 'the configuration is empty',
      hint: 'it needs at least upstreams and routes',
    });
    return undefined;
  }
  return root;
}

/** Returns the offset of the `---` that starts a document, or else the end of the text. */
function separatorBefore({ contents }: Document.Parsed, text: string): number {
  const offset = text.lastIndexOf('---', contents?.range[0] ?? text.length);
  return offset < 0 ? text.length : offset;
}

function reportSyntaxError(
  error: YAMLError,
  text: string,
  root: Node | undefined,
  errors: ConfigErrorList,
): void {
  const [offset] = error.pos;
  const description = ERRORS_WITH_OWN_CODE[error.code];
  if (description !== undefined) {
    errors.add(offset, '', description);
    return;
  }

  // Only a no-break space in the indentation, or after the first word, is mistaken for syntax.
  const lineStart = text.lastIndexOf('\n', offset) + 1;
  const beforeSpace = /^[ -]*(?:[\w.][\w.-]*:)?(?=\u00a0)/.exec(text.slice(lineStart))?.[0];
  if (beforeSpace !== undefined) {
    errors.add(lineStart + beforeSpace.length, '', NO_BREAK_SPACE);
    return;
  }

  if (text[offset - 1] === '/' && text[offset] === '{') {
    errors.add(offset, '', UNQUOTED_PLACEHOLDER);
    return;
  }

  // The parser notices a missing quote or bracket far behind the place that needs a correction.
  const openedAt = root && findUnclosed(text, root, offset);
  if (openedAt === undefined) {
    errors.add(offset, '', { ...NOT_YAML, ...SYNTAX_ERRORS[error.code] });
  } else {
    errors.add(openedAt, '', { code: 'syntax', message: `this ${text[openedAt]} is never closed` });
  }
}

/**
 * Returns the offset of the first value that is nested too deeply. The parser has a limit, too, but
 * that depends on the size of the stack.
 */
function findTooDeep(root: Node): number | undefined {
  let offset: number | undefined;
  visit(root, {
    Node(_key, node, ancestors) {
      if (ancestors.length <= MAX_DEPTH) return undefined;
      offset = offsetOf(node);
      return visit.BREAK;
    },
  });
  return offset;
}

/** Returns the offset of the innermost quote or bracket that is still open at `errorAt`. */
function findUnclosed(text: string, root: Node, errorAt: number): number | undefined {
  let offset: number | undefined;
  visit(root, {
    Node(_key, node) {
      if (!node.range) return;
      const [start, end] = node.range;
      const containsError = start < errorAt && errorAt <= end;
      if (containsError && isUnclosed(node, text.slice(start, end))) offset = start;
    },
  });
  return offset;
}

/** Returns whether the text of a node starts with a quote or a bracket, but lacks its partner. */
function isUnclosed(node: Node, written: string): boolean {
  const first = written[0];
  const last = written.at(-1);
  if (isCollection(node) && node.flow) return last !== (first === '{' ? '}' : ']');

  const isQuoted = isScalar(node) && (first === '"' || first === "'");
  return isQuoted && (last !== first || written.length === 1);
}

/** Finds the target of each alias, which is the last anchor of its name before it, in one pass. */
function targetsOfAliases(root: Node): Map<Alias, Node> {
  const anchors = new Map<string, Node>();
  const targets = new Map<Alias, Node>();
  visit(root, {
    Node(_key, node) {
      if (isAlias(node)) {
        const target = anchors.get(node.source);
        if (target !== undefined) targets.set(node, target);
      } else if (node.anchor !== undefined) {
        anchors.set(node.anchor, node);
      }
    },
  });
  return targets;
}
