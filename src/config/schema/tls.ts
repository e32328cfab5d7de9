/** The settings of TLS: for the listener, and for connections to servers such as Redis. */

import { integer, list, section, value, word } from './setting.ts';

/** The top-level `tls` block. */
export const listenerTlsSettings = section(
  { unset: 'off' },
  'TLS for clients. If this block exists, listen accepts HTTPS.',
  {
    certificates: list(
      section({}, 'A certificate with its key.', {
        cert: value(
          'file',
          { examples: ['/etc/letsencrypt/live/example.com/fullchain.pem'] },
          'PEM file with the certificate, followed by its intermediate certificates.',
        ),
        key: value(
          'file',
          { examples: ['/etc/letsencrypt/live/example.com/privkey.pem'] },
          'PEM file with the unencrypted private key for `cert`.',
        ),
      }),
      { secret: true, examples: [[{ cert: 'fullchain.pem', key: 'privkey.pem' }]] },
      'Certificates, chosen by the host that the client requests. The first one is the default.',
    ),
    clientCa: value(
      'file',
      { unset: 'none', secret: true, examples: ['/etc/sluice/clients-ca.pem'] },
      'PEM file with certificate authorities. If set, clients are asked for a ' +
        'certificate that one of these authorities has issued.',
    ),
    clientAuth: word(
      ['required', 'optional'],
      { default: 'required' },
      'With `required`, clients without a valid certificate get a 403. Applies only if ' +
        '`clientCa` is set.',
    ),
    redirect: value(
      'address',
      { unset: 'none', reload: 'restart', examples: ['0.0.0.0:80'] },
      'Additional address on which Sluice accepts plain HTTP requests and redirects them to HTTPS.',
    ),
    publicPort: integer(
      { min: 1, max: 65_535, default: 443 },
      'Port at which clients reach the HTTPS listener. Sluice uses this port in its redirects ' +
        'to HTTPS.',
    ),
  },
);

/** Declares the files of a TLS client. `kind` names the server in examples, such as `redis`. */
export const tlsFiles = (kind: string) => ({
  ca: value(
    'file',
    { unset: 'none', secret: true, examples: [`/etc/sluice/${kind}-ca.pem`] },
    'PEM file with the certificate authorities (CAs) that Sluice trusts when it verifies the ' +
      'server. It must contain the root CA, because an intermediate certificate alone is not ' +
      'enough. Default: the public CAs.',
  ),
  cert: value(
    'file',
    { unset: 'none', secret: true, examples: [`/etc/sluice/${kind}-client.pem`] },
    'PEM file with the client certificate that Sluice presents to the server.',
  ),
  key: value(
    'file',
    { unset: 'none', secret: true, examples: [`/etc/sluice/${kind}-client.key`] },
    'PEM file with the unencrypted private key for `cert`.',
  ),
  servername: value(
    'servername',
    { unset: 'none', examples: [`${kind}.internal`] },
    'Host name that Sluice sends in the TLS handshake (SNI) and expects in the server’s ' +
      'certificate. Default: the host in the server’s address.',
  ),
});

/** Declares the `tls` block of a client. `activation` is a sentence that says what enables TLS. */
export const tlsSettings = (kind: string, activation: string) =>
  section({ unset: 'off' }, `TLS settings. ${activation}`, tlsFiles(kind));
