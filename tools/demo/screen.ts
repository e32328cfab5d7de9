/** The output of the demo, for a terminal or a file. */
import { clearScreenDown, moveCursor } from 'node:readline';
import { styleText } from 'node:util';

/** Prints the story. A terminal replaces the latest table in place; a file gets every table. */
export class Screen {
  readonly #out: NodeJS.WriteStream;
  /** The table at the end of the screen, which the next table replaces. */
  #liveLines: readonly string[] = [];

  constructor(out: NodeJS.WriteStream) {
    this.#out = out;
  }

  /** Prints lines that stay. The table above them stays, too. */
  print(...lines: readonly string[]): void {
    this.#liveLines = [];
    this.#out.write(`${lines.join('\n')}\n`);
  }

  printChapter(title: string, ...sentences: readonly string[]): void {
    this.print('', styleText('bold', title, { stream: this.#out }), ...sentences);
  }

  showTable(rows: readonly string[]): void {
    if (this.#canRedraw()) {
      moveCursor(this.#out, 0, -this.#liveLines.length);
      clearScreenDown(this.#out);
    }

    const lines = ['', ...rows.map((row) => `  ${row}`)];
    this.print(...lines);
    this.#liveLines = lines;
  }

  /** The cursor cannot find the start of a table that has wrapped or scrolled out of view. */
  #canRedraw(): boolean {
    const { isTTY, columns, rows } = this.#out;
    if (!isTTY || process.env['TERM'] === 'dumb') return false;
    return this.#liveLines.length < rows && this.#liveLines.every((line) => line.length <= columns);
  }
}
