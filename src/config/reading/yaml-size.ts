/**
 * Measures YAML before it is parsed, because the parser's memory does not follow from the size of
 * a file: 4 MB of overrides need 380 MB, and 4 MB of comments need almost nothing.
 *
 * The unit is the token: a key, a value or a punctuation mark. Whatever needs less or more memory
 * than such a token is weighted, so that a token stands for at most about 450 bytes of heap in any
 * text, also in invalid YAML. The weights are measured with version 2.9 of the `yaml` package.
 */
import { CST, Lexer } from 'yaml';

/**
 * The most tokens of a configuration, which is enough for 11,000 overrides. A loaded token takes up
 * to 300 bytes, and during a reload, a heap of 256 MB holds two configurations and the records. The
 * limit does not grow with the heap, so that `sluice check` gives the same answer on a developer's
 * machine as in a pod.
 */
export const MAX_TOKENS = 150_000;

/** The weight of a comment, a line break, or a run of spaces. */
const LAYOUT_WEIGHT = 0.2;
/** The weight of `[` and `{`, each of which creates several objects. */
const BRACKET_WEIGHT = 2;
/** The parser builds a string in double quotes from single characters, which need 32 bytes each. */
const QUOTED_CHARACTERS_PER_TOKEN = 16;

/** Returns the offset at which `text` exceeds `maxTokens`, or undefined if it does not. */
export function findTokenPastLimit(text: string, maxTokens: number): number | undefined {
  let tokens = 0;
  let offset = 0;
  let isInScalar = false;
  for (const lexeme of new Lexer().lex(text)) {
    // The lexer announces a plain or block scalar, whose text can look like any other token.
    const type: CST.TokenType | null = isInScalar ? null : CST.tokenType(lexeme);
    isInScalar = type === 'scalar';
    const isMarker = type === 'scalar' || type === 'doc-mode' || type === 'flow-error-end';
    if (!isMarker) offset += lexeme.length;

    if (!isInScalar) tokens += weightOf(type, lexeme);
    if (tokens > maxTokens) return isMarker ? offset : offset - lexeme.length;
  }
  return undefined;
}

function weightOf(type: CST.TokenType | null, lexeme: string): number {
  switch (type) {
    case 'comment':
    case 'newline':
    case 'space':
      return LAYOUT_WEIGHT;
    case 'flow-map-start':
    case 'flow-seq-start':
      return BRACKET_WEIGHT;
    case 'double-quoted-scalar':
      // Each backslash can be an invalid escape sequence, for which the parser keeps an error.
      return 1 + Math.floor(lexeme.length / QUOTED_CHARACTERS_PER_TOKEN) + countOf('\\', lexeme);
    default:
      // The parser splits a scalar into its lines.
      return 1 + countOf('\n', lexeme);
  }
}

function countOf(character: string, text: string): number {
  let count = 0;
  for (let at = text.indexOf(character); at >= 0; at = text.indexOf(character, at + 1)) count += 1;
  return count;
}
