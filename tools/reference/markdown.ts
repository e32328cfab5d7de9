/** Writes the few kinds of Markdown that the generated parts need. */

type Row = readonly string[];

/** Formats a table. Its cells are Markdown. */
export function table(header: Row, rows: readonly Row[]): string {
  const delimiter = header.map(() => '---');
  return [header, delimiter, ...rows].map(formatRow).join('\n');
}

function formatRow(cells: Row): string {
  return `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
}

/** Formats a text as inline code. */
export function code(text: string): string {
  return `\`${text}\``;
}

/** The words of a description that are code, although the description is plain text. */
const CODE_WORDS = [
  // A URL, which would otherwise become a link.
  /https?:\/\/[\w.:]*\w/,
  // A flag.
  /--[a-z][a-z-]*/,
  // A name in snake case, such as a variable or the value of a label.
  /\b\w+_\w+\b/,
  // A setting with its value.
  /\bonFailure: [a-z]+/,
  // A setting, such as `trustedProxies` or `admin.listen`.
  /\b[a-z]+(?:\.[a-z]+|[A-Z][a-z]+)+\b/,
];
const CODE_WORD = new RegExp(CODE_WORDS.map(({ source }) => source).join('|'), 'g');

/** Converts a plain description from the code to Markdown, with a capital letter and a period. */
export function sentence(description: string): string {
  const text = description.replace(CODE_WORD, code).replace(/\.?$/, '.');
  return text.charAt(0).toUpperCase() + text.slice(1);
}
