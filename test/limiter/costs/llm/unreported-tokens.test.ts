/** The estimate for hidden output grows with the time for which a call has run. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Reasoner } from '../../../../src/limiter/costs/llm/hidden-reasoning.ts';
import { estimatedOutputOf } from '../../../../src/limiter/costs/llm/unreported-tokens.ts';
import { ObservedResponse } from '../../../../src/limiter/costs/observed-response.ts';
import { failOnBug } from '../../../support/stand-ins/error-log.ts';

const TEN_MINUTES = 600_000;

const callOf = (model: string): Reasoner => ({ model, asksForReasoning: false });

function streamOf(event: object): ObservedResponse {
  const header = ['content-type', 'text/event-stream'];
  const response = new ObservedResponse(200, header, { fields: [], llmUsage: true }, failOnBug);
  response.write(Buffer.from(`data: ${JSON.stringify(event)}\n\n`));
  return response;
}

test('a call that may hide its output is charged for its time', () => {
  const reasoning = streamOf({ item: { type: 'reasoning' } });
  assert.equal(estimatedOutputOf(reasoning, callOf('m'), 3_000), 1_024);
  assert.equal(estimatedOutputOf(reasoning, callOf('m'), TEN_MINUTES), 36_000);
  assert.equal(estimatedOutputOf(undefined, callOf('m'), TEN_MINUTES), 36_000);
});

test('a slow stream that shows or counts its output is not charged for its time', () => {
  const chat = streamOf({ choices: [{ delta: { content: 'word' } }] });
  assert.equal(estimatedOutputOf(chat, callOf('llama3'), TEN_MINUTES), 1);

  const gemini = streamOf({
    candidates: [{ content: { parts: [{ text: 'word' }] } }],
    usageMetadata: { candidatesTokenCount: 1, thoughtsTokenCount: 50 },
  });
  assert.equal(estimatedOutputOf(gemini, callOf('gemini-2.5-pro'), TEN_MINUTES), 1);
});
