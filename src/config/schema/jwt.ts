/** The settings of the issuers whose JWTs Sluice verifies. */

import { listOrOne, named, section, value } from './setting.ts';

const issuerSettings = {
  jwks: value(
    'url',
    { examples: ['https://id.example.com/jwks.json'] },
    'URL at which the issuer publishes its public keys (JWKS).',
  ),
  issuer: value(
    'sentence',
    { examples: ['https://id.example.com/'] },
    'Value that a token’s `iss` claim must have.',
  ),
  audience: listOrOne(
    value('sentence', {}, 'An audience.'),
    { examples: ['api', ['web', 'app']] },
    'Audience that a token’s `aud` claim must name, or a list of which it must name one. An ' +
      'access token of Amazon Cognito that has no `aud` must name it in `client_id`.',
  ),
};

/** The `jwt` block. */
export const jwtSettings = section(
  { unset: 'off', reload: 'restart' },
  'Verifies JWTs in Authorization: Bearer, for keys such as jwt:sub.',
  {
    ...issuerSettings,
    otherIssuers: named(
      section({}, 'Another issuer whose tokens are accepted.', {
        ...issuerSettings,
        sameAs: value(
          'sentence',
          { unset: 'none', examples: ['https://id.example.com/'] },
          'Declares that this issuer has the same users as another issuer. Set it to the other ' +
            'issuer’s `issuer` value. A user then has the same ID with either issuer.',
        ),
      }),
      { default: {} },
      'Additional issuers, by name. The name becomes part of each client’s ID, as in ' +
        'jwt@<name>:sub=42.',
    ),
  },
);
