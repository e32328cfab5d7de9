/** The settings of the log and the access log. */

import { section, value, word } from '../setting.ts';

/** The `log` block. */
export const logSettings = section({ default: {}, reload: 'restart' }, 'Log and access log.', {
  level: word(
    ['debug', 'info', 'warn', 'error', 'silent'],
    { default: 'info' },
    'Minimum severity of log messages. The access log does not depend on it, except that ' +
      '`silent` turns the access log off too.',
  ),
  access: value(
    'access',
    { default: 1, examples: [1, 0.01, 'off'] },
    'Fraction of allowed requests that the access log records. Throttled and failed ' +
      'requests do not depend on the fraction. `off` disables the access log.',
  ),
  denials: value(
    'denials',
    { min: 1, max: 10_000, default: 100, examples: [100, 'all'] },
    'Maximum number of throttled requests that each process writes to the access log per ' +
      'second. One more line per second says how many were left out.',
  ),
  keys: word(
    ['hashed', 'plain', 'none'],
    { default: 'hashed' },
    'How the access log shows the keys of throttled and billed requests. `hashed` ' +
      'shows credentials as a hash. `none` also omits the names of clients and customers.',
  ),
});
