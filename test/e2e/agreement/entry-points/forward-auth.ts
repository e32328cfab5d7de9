/** Forward auth: another proxy describes each request, and asks whether to allow it. */
import { decideForProxy } from '../../../../src/extensions/forward-auth/forward-auth.ts';
import { configOfSettings } from '../settings.ts';
import type { Answer, Play } from './entry-point.ts';
import { answerOf, described } from './entry-point.ts';
import { withInstance } from './test-instance.ts';

export const playForwardAuth: Play = (settings, requests) =>
  withInstance(configOfSettings(settings), async ({ plane: { gateway, limiter }, moveTo }) => {
    const answers: Answer[] = [];
    for (const request of requests) {
      moveTo(request);
      const decision = await decideForProxy(gateway.router, described(request), limiter.limits);
      decision.charges?.settle();
      answers.push(answerOf(decision.response?.status ?? 200, decision.headers));
    }
    return answers;
  });
