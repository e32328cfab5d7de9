/** Reads the commands and values of a guide, so that the test runs what users copy. */
import assert from 'node:assert/strict';
import { parse } from 'yaml';
import { readPage } from '../../test/docs/markdown.ts';

/** Values of the chart, with the parts that the test extends. */
export interface GuideValues {
  readonly config: {
    readonly routes: readonly object[];
    readonly limits: object;
    readonly redis?: object;
  };
}

export class Guide {
  readonly #name: string;
  readonly #blocks: readonly string[];

  constructor(name: string) {
    this.#name = name;
    this.#blocks = readPage(`docs/guides/${name}`).blocks.map(({ text }) => text);
  }

  /** Returns the first code block that contains `text`. Throws if there is none. */
  block(text: string): string {
    const found = this.#blocks.find((block) => block.includes(text));
    assert.ok(found, `${this.#name} has no code block with "${text}"`);
    return found.trim();
  }

  /** Returns the first values that configure Sluice. */
  values(): GuideValues {
    return parse(this.block('config:'));
  }
}
