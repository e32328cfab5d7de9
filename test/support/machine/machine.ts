/** Values for the option `skip` of a test: a reason if this machine lacks something, or `false`. */
import { once } from 'node:events';
import { createServer } from 'node:net';

export const withoutLinux = process.platform !== 'linux' && 'needs Linux';

export const withoutRoot = process.getuid?.() !== 0 && 'needs root';

/** Linux has all of 127.0.0.0/8, and macOS only 127.0.0.1. With `CI` set, the tests always run. */
export const withoutSecondLoopback =
  process.env['CI'] === undefined &&
  !(await hasAddress('127.0.0.2')) &&
  'needs a second loopback address';

async function hasAddress(address: string): Promise<boolean> {
  const server = createServer().listen(0, address);
  try {
    await once(server, 'listening');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EADDRNOTAVAIL') return false;
    throw error;
  }
  await once(server.close(), 'close');
  return true;
}
