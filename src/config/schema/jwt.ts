/** The settings of the issuers whose JWTs Sluice verifies. */

import { named, section, value } from '../setting.ts';

const issuerSettings = {
  jwks: value(
    'url',
    { examples: ['https://id.example.com/jwks.json'] },
    'URL of the public keys of the issuer (JWKS).',
  ),
  issuer: value(
    'sentence',
    { examples: ['https://id.example.com/'] },
    'Required value of the claim `iss`.',
  ),
  audience: value('sentence', { examples: ['api'] }, 'Required value of the claim `aud`.'),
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
          'Declares that this issuer has the same users as another one. The value is the ' +
            '`issuer` of the other one. A user then has the same ID with either issuer.',
        ),
      }),
      { default: {} },
      'More issuers, by name. The name is part of the IDs of their clients: jwt@<name>:sub=42.',
    ),
  },
);
