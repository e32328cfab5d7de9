/** Lists the members of a JSON object as they are written. `JSON.parse` drops a repeated name. */

/** Matches a string, or a sign that gives JSON its structure. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]:,]/g;

/** A name with its value. */
export interface JsonMember {
  readonly name: string;
  /** The value, which is still JSON. */
  readonly json: string;
}

/**
 * Yields the members of an object in their order, including those whose name is repeated.
 * @param json valid JSON. Any value other than an object has no members
 */
export function* membersOf(json: string): Generator<JsonMember, undefined> {
  let depth = 0;
  let previous = '';
  let member: { readonly name: string; readonly start: number } | undefined;
  for (const { 0: token, index } of json.matchAll(TOKEN)) {
    if (depth === 1 && token === ':') {
      member = { name: JSON.parse(previous), start: index + 1 };
    } else if (depth === 1 && member !== undefined && (token === ',' || token === '}')) {
      yield { name: member.name, json: json.slice(member.start, index) };
    }

    if (token === '{' || token === '[') depth++;
    else if (token === '}' || token === ']') depth--;
    previous = token;
  }
}
