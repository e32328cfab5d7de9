/** `sluice replay`, with a log that contains everything about each request. */
import { NO_NAMES } from '../../../../src/extensions/replay/logs/log-entry.ts';
import { ReplayTime } from '../../../../src/extensions/replay/replay-time.ts';
import type { ReplayDecision } from '../../../../src/extensions/replay/virtual-instance.ts';
import { VirtualInstance } from '../../../../src/extensions/replay/virtual-instance.ts';
import { HOST, headersOf, TRUSTED_PROXY } from '../drawn-requests.ts';
import { configOfSettings, REROUTED, ROUTE } from '../settings.ts';
import type { Answer, Play } from './entry-point.ts';
import { START_MS } from './test-instance.ts';

/** What a replay tells about a request. It creates no responses. */
export type Fate = 'passed' | 'rerouted' | 'stopped';

/** Reduces the answer of another entry point to what a replay tells. */
export function fateOf({ status }: Answer): Fate {
  if (status === 200) return 'passed';
  return status === REROUTED ? 'rerouted' : 'stopped';
}

function fateIn({ route, denied, isMalformed, isBlocked }: ReplayDecision): Fate {
  if (denied.length > 0 || isMalformed || isBlocked) return 'stopped';
  return route === ROUTE ? 'passed' : 'rerouted';
}

export const playReplay: Play<Fate> = async (settings, requests) => {
  const time = new ReplayTime();
  await time.moveTo(START_MS);
  const instance = new VirtualInstance({ config: configOfSettings(settings), time, host: HOST });

  const fates: Fate[] = [];
  for (const request of requests) {
    const atMs = Math.max(time.clock.now(), START_MS + request.atMs);
    await time.moveTo(atMs);
    const { decision } = instance.receive({
      atMs,
      wholeSecond: false,
      durationMs: undefined,
      client: TRUSTED_PROXY,
      method: request.method,
      target: request.path,
      host: HOST,
      status: 200,
      headers: headersOf(request),
      known: 'all',
      masked: NO_NAMES,
      hasQuery: true,
    });
    if (decision instanceof Promise) await time.finish();
    fates.push(fateIn(await decision));
  }
  return fates;
};
