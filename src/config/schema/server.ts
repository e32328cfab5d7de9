/** The settings that bound the connections and requests of clients. */

import { duration, flag, integer, section, size } from './setting.ts';

/** The `server` block. */
export const serverSettings = section(
  { default: {}, reload: 'restart' },
  'Limits for client connections.',
  {
    headersTimeout: duration(
      { min: 1, default: '10s' },
      'How long a client may take to send the request headers. A slower client gets a 408.',
    ),
    requestTimeout: duration(
      { min: 0, default: 0, examples: ['10m'] },
      'How long a client may take to send a whole request. A slower client gets a 408. `0` ' +
        'disables this timeout, but `minBodyRate` still applies.',
    ),
    keepAliveTimeout: duration(
      { min: 1, default: '65s' },
      'How long Sluice keeps an idle client connection open. This time must be longer than the ' +
        'idle timeout of a load balancer in front of Sluice.',
    ),
    maxConnectionAge: duration(
      { min: 0, default: '10m' },
      'When a connection reaches this age, Sluice asks the client to reconnect, so that new ' +
        'instances receive traffic. Sluice varies the maximum age by up to 10%, and never ' +
        'interrupts a request. `0` means no maximum age.',
    ),
    streamIdleTimeout: duration(
      { min: 0, default: '300s' },
      'How long a request, a response or a WebSocket may go without transferring any data. `0` ' +
        'disables this timeout, so the WebSocket of a client that has vanished can stay open ' +
        'forever. To allow long pauses, set `24h` instead. Stalled requests can then also stay ' +
        'open that long.',
    ),
    maxHeaderBytes: size(
      { min: 1024, max: 1_048_576, default: '16KiB' },
      'Maximum total size of a request’s headers. A request with larger headers gets a 431.',
    ),
    maxHeaderCount: integer(
      { min: 1, max: 10_000, default: 100 },
      'Maximum number of headers in a request. A request with more headers gets a 431.',
    ),
    maxBodyBytes: size(
      { min: 1, unset: 'none', examples: ['1MiB', '10MiB'] },
      'Maximum size of a request body. A request with a larger body gets a 413. A route can ' +
        'replace this value with its own `maxBodyBytes`. Default: unlimited.',
    ),
    minBodyRate: size(
      { min: 0, default: 500 },
      'Minimum upload speed in bytes per second. An upload gets a 408 once it has fallen 30 ' +
        'seconds behind this speed. For uploads that last longer than 5 minutes, the required ' +
        'speed rises, up to ten times this value. `0` disables the minimum.',
    ),
    maxConnections: integer(
      { min: 1, default: 10_000 },
      'Maximum number of client connections. At the maximum, a new connection replaces ' +
        'the connection that has been idle longest, or else a connection of a much larger ' +
        'client. With `workers`, set it to two to three times ' +
        'the expected number. On Linux, each process lowers its maximum to just under half of ' +
        'its limit of open files if necessary.',
    ),
    maxConnectionsPerClient: integer(
      { min: 1, unset: 'default', examples: [100] },
      'Maximum number of connections from one IP address. It does not apply to trusted ' +
        'proxies. Default: a quarter of `maxConnections`.',
    ),
    maxStreams: integer(
      { min: 1, unset: 'default', examples: [5_000] },
      'Maximum number of WebSockets and event streams that can be open at the same time. ' +
        'An additional stream replaces a stream of a much larger client, or gets a 503. ' +
        'Default: three quarters of `maxConnections`. With ' +
        '`workers`, set it to two to three times the expected number.',
    ),
    maxStreamsPerClient: integer(
      { min: 1, unset: 'default', examples: [100] },
      'Maximum number of WebSockets and event streams that one client can have open. It also ' +
        'applies to clients behind trusted proxies. By default, a client can use a fifth of ' +
        '`maxStreams`, or less while other clients have streams open.',
    ),
    proxyProtocol: flag(
      { default: false },
      'Whether Sluice reads client IP addresses from the PROXY protocol (version 1 or 2). If ' +
        'you enable it, every proxy in `trustedProxies` must use the protocol.',
    ),
  },
);
