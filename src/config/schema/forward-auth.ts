/** The settings of the listener for forward auth. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is the file’s own notation

import { listOrOne, readAs, section, value } from './setting.ts';

/** The `forwardAuth` block. */
export const forwardAuthSettings = section(
  { unset: 'off', reload: 'restart', mayBeEmpty: true },
  'Listener at which other proxies ask whether to allow a request (forward auth).',
  {
    listen: value(
      'address',
      { default: '127.0.0.1:9089', examples: ['127.0.0.1:9089', '0.0.0.0:9089'] },
      'Address at which other proxies ask whether a request may pass (forward auth). Sluice ' +
        'listens on this address only if there is a `forwardAuth` block.',
    ),
    token: readAs(
      'tokens',
      listOrOne(
        value('token', { examples: ['${SLUICE_FORWARD_AUTH_TOKEN}'] }, 'A token.'),
        { unset: 'admin.token', secret: true, reload: 'immediate' },
        'Token that other proxies send in `X-Sluice-Token`. To replace it, write a list: Sluice ' +
          'accepts any token in the list. Default: the value of `admin.token`. A token is ' +
          'required unless `forwardAuth.listen` is a loopback address.',
      ),
    ),
  },
);
