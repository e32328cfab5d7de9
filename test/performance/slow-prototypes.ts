/** Asks V8 for the state of the built-in prototypes. It needs `--allow-natives-syntax`. */

const hasFastProperties = new Function('object', 'return %HasFastProperties(object)');

/** The classes of the language. Unlike those of Node.js, they exist before any code runs. */
const BUILT_INS = [
  Object,
  Function,
  String,
  Number,
  Boolean,
  BigInt,
  Symbol,
  Array,
  ArrayBuffer,
  DataView,
  Uint8Array,
  Float64Array,
  Map,
  Set,
  WeakMap,
  WeakSet,
  Promise,
  RegExp,
  Date,
  Error,
];

/**
 * Returns the names of the built-in classes whose prototype V8 keeps as a hash table. It neither
 * enumerates nor uses the prototypes, which could make them fast again.
 */
export function slowPrototypes(): string[] {
  return BUILT_INS.filter(({ prototype }) => !hasFastProperties(prototype)).map(({ name }) => name);
}
