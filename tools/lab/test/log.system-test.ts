/**
 * `npm run -s lab -- --log` compares the strategies on the traffic of an access log.
 * log.long-test.ts has more cases.
 */
import { describe, it } from 'node:test';
import { assertPlaysBusiestPeriod } from './access-log.ts';

describe('the lab with a log', () => {
  it('plays the busiest period with a sliding window that earlier lines have filled', async () => {
    await assertPlaysBusiestPeriod({ rate: '40/1d', ban: '1h' });
  });
});
