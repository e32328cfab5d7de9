/** The settings of the admin listener. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the file’s own notation

import { ADMIN_SCOPES } from '../../base/vocabulary/admin-scopes.ts';
import { list, named, section, value, word } from './setting.ts';

/** The `admin` block. */
export const adminSettings = section(
  { default: {}, reload: 'restart', mayBeEmpty: true },
  'Listener for the admin API, health checks and metrics.',
  {
    listen: value(
      'address',
      { default: '127.0.0.1:9088', examples: ['127.0.0.1:9088', '0.0.0.0:9088'] },
      'Address for health checks, metrics and the admin API.',
    ),
    token: value(
      'adminToken',
      { unset: 'none', secret: true, reload: 'immediate', examples: ['${SLUICE_ADMIN_TOKEN}'] },
      'Bearer token for the admin API. It must be at least 16 characters long. This setting or ' +
        '`admin.tokens` is required unless `admin.listen` is a loopback address. Health checks ' +
        'and metrics need no token.',
    ),
    tokens: named(
      section({ short: 'token', requiredInMap: ['may'] }, 'A token, alone or with its scopes.', {
        token: value(
          'adminToken',
          { examples: ['${SLUICE_BILLING_TOKEN}'] },
          'Bearer token, at least 16 characters.',
        ),
        may: list(
          word(ADMIN_SCOPES, {}, 'One scope of an admin token.'),
          { unset: 'all', examples: [['read']] },
          'Scopes that say what the token may do. Default: `all`.',
        ),
      }),
      { default: {}, secret: true, reload: 'immediate', mayBeEmpty: true },
      'Additional bearer tokens for the admin API, by name. Sluice logs each change with the ' +
        'name of the token that made it. A token written as a plain string has full access. ' +
        '`{ token: …, may: [read] }` restricts a token to the listed scopes: `read`, ' +
        '`customers`, `block`, `quotas` or `all`.',
    ),
  },
);
