/** A process that gets a list of URLs from its parent, calls all at once, and returns the calls. */
import { call } from './call.ts';

process.once('message', async (urls: string[]) => {
  const calls = await Promise.all(urls.map((url) => call(url)));
  process.send?.(calls, () => process.disconnect());
});
process.once('disconnect', () => process.exit());
process.send?.('ready');
