/** The settings that bound the connections and requests of clients. */

import { duration, flag, integer, section, size } from '../setting.ts';

/** The `server` block. */
export const serverSettings = section(
  { default: {}, reload: 'restart' },
  'Limits for client connections.',
  {
    headersTimeout: duration(
      { min: 1, default: '10s' },
      'Time to receive the header of a request. 408 if exceeded.',
    ),
    requestTimeout: duration(
      { min: 0, default: 0, examples: ['10m'] },
      'Time to receive a whole request. 408 if exceeded. `0`: unlimited, as long as ' +
        '`minBodyRate` is met.',
    ),
    keepAliveTimeout: duration(
      { min: 1, default: '65s' },
      'Time until an idle connection is closed. It must be longer than the idle timeout ' +
        'of a load balancer in front of Sluice.',
    ),
    maxConnectionAge: duration(
      { min: 0, default: '10m' },
      'Time after which a client is asked to open a new connection, so that new instances get ' +
        'traffic. It varies by up to 10%, and never ends a request. `0`: unlimited.',
    ),
    streamIdleTimeout: duration(
      { min: 0, default: '300s' },
      'Longest time without data while a request or response is transferred, or on a WebSocket. ' +
        '`0`: unlimited.',
    ),
    maxHeaderBytes: size(
      { min: 1024, max: 1_048_576, default: '16KiB' },
      'Maximum size of a request header. 431 if exceeded.',
    ),
    maxHeaderCount: integer(
      { min: 1, max: 10_000, default: 100 },
      'Maximum number of headers in a request. 431 if exceeded.',
    ),
    maxBodyBytes: size(
      { min: 1, unset: 'none', examples: ['1MiB', '10MiB'] },
      'Maximum size of a request body. 413 if exceeded. Default: unlimited.',
    ),
    minBodyRate: size(
      { min: 0, default: 500 },
      'Minimum upload speed in bytes per second. A slower upload gets a 408 once it is 30 ' +
        'seconds behind. Uploads that take longer than 5 minutes must be faster, up to ten ' +
        'times this speed. `0`: no minimum.',
    ),
    maxConnections: integer(
      { min: 1, default: 10_000 },
      'Maximum number of client connections. At the maximum, a new connection replaces ' +
        'the connection that has been idle longest.',
    ),
    maxConnectionsPerClient: integer(
      { min: 1, unset: 'default', examples: [100] },
      'Maximum number of connections from one IP address, except trusted proxies. ' +
        'Default: a quarter of `maxConnections`.',
    ),
    maxStreams: integer(
      { min: 1, unset: 'default', examples: [5_000] },
      'Maximum number of WebSockets and event streams. 503 if exceeded. Default: three ' +
        'quarters of `maxConnections`, or as many as the limit of open files allows.',
    ),
    maxStreamsPerClient: integer(
      { min: 1, unset: 'default', examples: [100] },
      'Maximum number of WebSockets and event streams of one client, also behind trusted ' +
        'proxies. Default: a fifth of `maxStreams`, and fewer while other clients have ' +
        'streams open.',
    ),
    proxyProtocol: flag(
      { default: false },
      'Read client IP addresses from the PROXY protocol, version 1 or 2. All ' +
        '`trustedProxies` must use it.',
    ),
  },
);
