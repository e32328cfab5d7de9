/** Reads the commands of a guide, so that the test runs what users copy. */
import assert from 'node:assert/strict';
import { MAIN_PATH } from '../../test/support/docs/main-path.ts';
import { readPage, readSections } from '../../test/support/docs/markdown.ts';

export class Guide {
  readonly #path: string;
  readonly #blocks: readonly string[];

  constructor(path: string) {
    this.#path = path;
    this.#blocks = readPage(path).blocks.map(({ text }) => text);
  }

  /** Returns the first code block that contains `text`. Throws if there is none. */
  block(text: string): string {
    const found = this.#blocks.find((block) => block.includes(text));
    assert.ok(found, `${this.#path} has no code block with "${text}"`);
    return found.trim();
  }

  /** Returns the code blocks of the section whose title starts with `start`, such as `2. `. */
  section(start: string): string[] {
    const found = readSections(this.#path).find(({ title }) => title.startsWith(start));
    assert.ok(found, `${this.#path} has no section "${start}"`);
    return found.blocks.map(({ text }) => text.trim());
  }
}

export const REDIS = new Guide(MAIN_PATH.redis);
export const DEPLOY = new Guide(MAIN_PATH.deploy);
export const MONITOR = new Guide(MAIN_PATH.monitor);
export const ROLL_OUT = new Guide(MAIN_PATH.rollOut);
export const ROTATE = new Guide('docs/guides/rotate-secrets.md');
