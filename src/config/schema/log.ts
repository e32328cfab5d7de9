/** The settings of the log and the access log. */

import { section, value, word } from './setting.ts';

/** The `log` block. */
export const logSettings = section({ default: {}, reload: 'restart' }, 'Log and access log.', {
  level: word(
    ['debug', 'info', 'warn', 'error', 'silent'],
    { default: 'info' },
    'Minimum severity of log messages. `silent` also turns off the access log. The other ' +
      'levels do not affect the access log.',
  ),
  access: value(
    'access',
    { default: 1, examples: [1, 0.01, 'off'] },
    'Fraction of allowed requests that the access log records. For example, `0.01` logs one in ' +
      'a hundred. Throttled requests, and errors that Sluice generates, are logged regardless of ' +
      'this fraction. `off` disables the access log.',
  ),
  denials: value(
    'denials',
    { min: 1, max: 10_000, default: 100, examples: [100, 'all'] },
    'Maximum number of throttled requests that each process writes to the access log per ' +
      'second. If there are more, one additional line per second reports how many requests were ' +
      'not logged. The same maximum applies separately to requests that are malformed, have no ' +
      'route, or find all connections in use.',
  ),
  keys: word(
    ['hashed', 'plain', 'none'],
    { default: 'hashed' },
    'How the access log shows the keys of throttled and billed requests. `hashed` shows ' +
      'credentials as a hash. `none` omits the keys, and also the names of clients and customers.',
  ),
});
