/** The Huffman code of HPACK (RFC 7541, 5.2 and appendix B). */
import { Buffer } from 'node:buffer';

/**
 * Length of the code of each byte in bits, and of the end-of-string symbol (RFC 7541, appendix B).
 * The code is canonical: codes of one length are consecutive numbers in the order of their symbols,
 * so the lengths define it.
 */
const CODE_LENGTHS = [
  13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28,
  28, 28, 28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5,
  6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
  7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6,
  7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23,
  23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20, 22,
  22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22,
  23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27,
  27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25,
  24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26, 30,
];
const END_OF_STRING = 256;
const SHORTEST_CODE_BITS = 5;
const MAX_PADDING_BITS = 7;

// The bits of input per transition, and the bits of a transition that hold its symbol.
const STEP_BITS = 4;
const STEP_MASK = (1 << STEP_BITS) - 1;
const SYMBOL_BITS = 9;
const SYMBOL_MASK = (1 << SYMBOL_BITS) - 1;

/**
 * The code as a state machine that reads four bits at a time. A state is the part of a code read so
 * far. The entry for a state and four bits is `next state << 9 | byte`, with NO_SYMBOL for the byte
 * if no code ends there (codes have at least 5 bits, so at most one does), or INVALID.
 */
const NO_SYMBOL = 256;
const INVALID = -1;
/** Whether a string may end in the state: after at most 7 bits, all of them 1 (RFC 7541, 5.2). */
const MAY_END: boolean[] = [];
const TRANSITIONS = buildTransitions();

function buildTransitions(): Int32Array {
  const root = createNode(true);
  const states = buildTree(root);
  const table = new Int32Array(states.length << STEP_BITS);
  for (const [state, node] of states.entries()) {
    MAY_END.push(node.mayEnd);
    for (let bits = 0; bits <= STEP_MASK; bits++) {
      table[(state << STEP_BITS) | bits] = transitionOf(root, node, bits);
    }
  }
  return table;
}

/** Adds all codes to the binary tree. Returns its inner nodes, indexed by their state. */
function buildTree(root: Node): readonly Node[] {
  const states = [root];
  const symbols = CODE_LENGTHS.map((bits, symbol) => ({ bits, symbol }));
  symbols.sort((a, b) => a.bits - b.bits);

  let code = 0;
  let length = 0;
  for (const { bits, symbol } of symbols) {
    code <<= bits - length;
    length = bits;

    let node = root;
    for (let bit = bits - 1; bit >= 0; bit--) {
      const branch = (code >> bit) & 1;
      let next = node.next[branch];
      if (next === undefined) {
        next = createNode(node.mayEnd && branch === 1 && bits - bit <= MAX_PADDING_BITS);
        next.state = states.length;
        node.next[branch] = next;
        if (bit > 0) states.push(next);
      }
      node = next;
    }
    node.symbol = symbol;
    code++;
  }
  return states;
}

/** Follows four bits from a node, and returns the entry for `TRANSITIONS`. */
function transitionOf(root: Node, start: Node, bits: number): number {
  let node = start;
  let symbol = NO_SYMBOL;
  for (let bit = STEP_BITS - 1; bit >= 0; bit--) {
    const next = node.next[(bits >> bit) & 1];
    if (next === undefined || next.symbol === END_OF_STRING) return INVALID;

    symbol = next.symbol ?? symbol;
    node = next.symbol === undefined ? next : root;
  }
  return (node.state << SYMBOL_BITS) | symbol;
}

function createNode(mayEnd: boolean): Node {
  return { next: [undefined, undefined], symbol: undefined, state: 0, mayEnd };
}

interface Node {
  readonly next: [Node | undefined, Node | undefined];
  /** Set for the end of a code. */
  symbol: number | undefined;
  /** The number of an inner node in the state machine. */
  state: number;
  readonly mayEnd: boolean;
}

let scratch = Buffer.allocUnsafeSlow(4_096);

/**
 * Decodes a string with Huffman code.
 * @returns Latin-1; undefined if it is malformed
 */
export function decodeHuffman(bytes: Buffer, start: number, end: number): string | undefined {
  const longest = Math.ceil(((end - start) * 8) / SHORTEST_CODE_BITS);
  if (scratch.length < longest) scratch = Buffer.allocUnsafeSlow(longest);

  let state = 0;
  let length = 0;
  for (let i = start; i < end; i++) {
    const byte = bytes[i] ?? 0;
    const high = TRANSITIONS[(state << STEP_BITS) | (byte >> STEP_BITS)] ?? INVALID;
    if (high === INVALID) return undefined;
    if ((high & SYMBOL_MASK) !== NO_SYMBOL) scratch[length++] = high & 0xff;

    const low = TRANSITIONS[((high >> SYMBOL_BITS) << STEP_BITS) | (byte & STEP_MASK)] ?? INVALID;
    if (low === INVALID) return undefined;
    if ((low & SYMBOL_MASK) !== NO_SYMBOL) scratch[length++] = low & 0xff;
    state = low >> SYMBOL_BITS;
  }
  return MAY_END[state] === true ? scratch.toString('latin1', 0, length) : undefined;
}
