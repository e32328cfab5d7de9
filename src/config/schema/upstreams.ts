/** The settings of an upstream: its servers, timeouts and health checks. */

import { duration, flag, integer, list, section, size, value, word } from '../setting.ts';
import { tlsFiles } from './tls.ts';

/** One entry of `upstreams`. */
export const upstreamSettings = section({}, 'A service behind Sluice.', {
  servers: list(
    value('server', {}, 'http://host:port, https://host:port or unix:/path'),
    { examples: [['http://10.0.0.1:3000', 'http://10.0.0.2:3000']] },
    'Addresses of the servers: `http://host:port` or `https://host:port`, without a ' +
      'path, or `unix:/run/app.sock`. Requests are distributed round-robin.',
  ),
  weights: list(
    integer({ min: 1, max: 100 }, 'Weight of a server.'),
    { unset: 'equal', examples: [[3, 1]] },
    'Shares of the requests that the servers get, in the order of `servers`: `[3, ' +
      '1]`. Default: equal.',
  ),
  sticky: value(
    'keyPart',
    { unset: 'off', examples: ['ip', 'header:x-api-key', 'cookie:session'] },
    'Sends requests with the same key to the same server, as long as it is available. ' +
      'Write the key as in a limit, such as `ip`, `header:x-api-key` or ' +
      '`cookie:session`. Default: off.',
  ),
  timeout: duration(
    { min: 1, default: '10m' },
    'Time from the end of the request until the response header arrives. 504 if exceeded.',
  ),
  connectTimeout: duration(
    { min: 1, default: '2s' },
    'Maximum time to wait for a free connection to a server (503 if exceeded), and to open a ' +
      'new one (502 if exceeded).',
  ),
  bodyTimeout: duration(
    { min: 1, default: '300s' },
    'Maximum pause in the response body. The response is aborted if exceeded.',
  ),
  usageTimeout: duration(
    { min: 0, default: '2s' },
    'Maximum time to keep reading the response of an LLM call after its client has ' +
      'left, to learn how many tokens it used. `0`: cancel at once.',
  ),
  maxConnections: integer(
    { min: 1, unset: '1024, plus streams', examples: [100] },
    'Maximum number of connections to each address of a server, including WebSockets and ' +
      'event streams. Default: 1,024 for all its addresses together, not counting streams.',
  ),
  maxConnectionsPerClient: integer(
    { min: 1, unset: 'as many as are free', examples: [100] },
    'Maximum number of connections to each address of a server that one client may use, ' +
      'including WebSockets and event streams. Default: a client may use up to half of the ' +
      'connections that other clients are not using. To allow more, also set `maxConnections`.',
  ),
  http2: flag(
    { default: false },
    'Use HTTP/2, with many requests on each connection. Required for gRPC. `http://` ' +
      'servers must support it without an upgrade.',
  ),
  keepAlive: flag(
    { default: true },
    'Reuse HTTP/1.1 connections. `false`: each request gets its own, except with NTLM or ' +
      'Negotiate.',
  ),
  retries: integer(
    { min: 0, max: 10, default: 1 },
    'Maximum number of retries, for requests that are safe to repeat.',
  ),
  ejectAfter: integer(
    { min: 1, default: 5 },
    'Number of consecutive failures after which a server is ejected: it gets no ' +
      'requests for `ejectFor`.',
  ),
  ejectFor: duration(
    { min: 1, default: '10s' },
    'Time for which an ejected server gets no requests. The last server is never ' + 'ejected.',
  ),
  healthCheck: section(
    { unset: 'off' },
    'Regular requests to each server. ' +
      'After a failed one, the server gets no others until one succeeds.',
    {
      path: value(
        'requestPath',
        { examples: ['/healthz'] },
        'Path of regular health checks, such as `/healthz`. 2xx and 3xx are healthy.',
      ),
      host: value(
        'authority',
        { unset: 'automatic', examples: ['shop.example.com'] },
        '`Host` of the checks, with an optional port. It does not change `tls.servername`. ' +
          'Default: the server’s address.',
      ),
      interval: duration(
        { min: 100, default: '10s' },
        'Time from one check of a server to the next.',
      ),
      timeout: duration(
        { min: 1, default: '2s' },
        'Maximum time until the response to a health check is complete.',
      ),
    },
  ),
  requestBufferBytes: size(
    // Joining the parts of a larger body would block the event loop for too long.
    { min: 1, max: 33_554_432, unset: 'off', examples: ['10MiB'] },
    'Buffer request bodies of unknown length up to this size, and send them with ' +
      '`Content-Length` and without trailers. 413 if exceeded. gRPC is exempt. Default: off.',
  ),
  preserveHost: flag(
    { default: true },
    'Forward the client’s `Host`. `false`: send the server’s address.',
  ),
  tls: section({ unset: 'off' }, 'TLS settings for https:// servers.', {
    ...tlsFiles('shop'),
    verify: flag(
      { default: true },
      'Verify the server certificate. `false` is for development only.',
    ),
  }),
  paths: word(
    ['loose', 'exact'],
    { default: 'loose' },
    'How routes compare paths. `loose` ignores case, trailing slashes and ' +
      '`;parameters`, as many frameworks do.',
  ),
});
