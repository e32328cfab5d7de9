/**
 * Every entry point gives the same answer. Features that are right alone go wrong in pairs, so this
 * test draws configurations that combine them, and plays the same requests through each entry
 * point in virtual time. Its oracle is the laws in `laws/`, and no second implementation.
 */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { randomRuns } from '../../support/inputs/random-runs.ts';
import type { AgreementHistory } from './history.ts';
import { historyOf } from './history.ts';
import { forwardAuthAgrees, middlewareAgrees, replayAgrees } from './laws/entry-points-agree.ts';
import type { Law } from './laws/law.ts';
import { explainPredicts, usagePredicts } from './laws/predictions-hold.ts';
import { retryPasses } from './laws/retry-passes.ts';
import {
  shadowChangesNoMiddlewareResponse,
  shadowChangesNoProxyResponse,
  usageHidesShadows,
} from './laws/shadow-changes-nothing.ts';
import { withinLimitsPasses } from './laws/within-limits-passes.ts';
import type { AgreementScenario } from './scenarios.ts';
import { scenarios } from './scenarios.ts';

const LAWS: Readonly<Record<string, Law>> = {
  'forward auth agrees with the proxy': forwardAuthAgrees,
  'the middleware agrees with the proxy': middlewareAgrees,
  'replay agrees with the proxy': replayAgrees,
  'a shadow limit changes no response of the proxy': shadowChangesNoProxyResponse,
  'a shadow limit changes no response of the middleware': shadowChangesNoMiddlewareResponse,
  'the usage route shows no shadow limit': usageHidesShadows,
  'explain predicts the next answer': explainPredicts,
  'the usage route predicts the next answer': usagePredicts,
  'a retry after Retry-After passes': retryPasses,
  'a client within all of its limits gets no 429 and no ban': withinLimitsPasses,
};

/** All laws draw with the same seed, so the proxy plays each scenario only once. */
const histories = new Map<string, AgreementHistory>();

async function cachedHistoryOf(scenario: AgreementScenario): Promise<AgreementHistory> {
  const id = JSON.stringify(scenario);
  const history = histories.get(id) ?? (await historyOf(scenario));
  histories.set(id, history);
  return history;
}

for (const [name, law] of Object.entries(LAWS)) {
  it(name, async (t) => {
    let checked = 0;
    const property = fc.asyncProperty(scenarios, async (scenario) => {
      checked += await law(await cachedHistoryOf(scenario));
    });
    // Without `unbiased`, many of the first scenarios would have hardly any settings or requests.
    await fc.assert(property, { numRuns: randomRuns(700), unbiased: true });

    t.diagnostic(`checked ${checked} requests`);
    assert.ok(checked > 0, 'the exceptions of this law cover every request');
  });
}
