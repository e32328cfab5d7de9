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
    readonly [setting: string]: unknown;
  };
  readonly [value: string]: unknown;
}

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

  /** Returns the first values that configure Sluice. */
  values(): GuideValues {
    return parse(this.block('config:'));
  }
}

export const DEPLOY = new Guide('docs/guides/deploy-on-kubernetes.md');
export const REDIS = new Guide('docs/guides/run-redis-cluster-on-kubernetes.md');
