/** The settings of the issuers whose JWTs Sluice verifies. */

import { named, section, value } from '../setting.ts';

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
  audience: value(
    'sentence',
    { examples: ['api'] },
    'Audience that a token’s `aud` claim must name.',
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
