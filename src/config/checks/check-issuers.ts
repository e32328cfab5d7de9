/** Checks the issuers of tokens, and the claims that name an issuer. */
import { isLoopback } from '../addresses/hosts.ts';
import type { KeySource } from '../config.ts';
import { separateIssuersOf } from '../keys/issuers.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** Checks the `jwt` block. */
export function checkIssuers(context: ValidationContext): void {
  const { jwt } = context.file;
  if (jwt === undefined) return;
  checkJwksUrl(jwt.jwks, 'jwt/jwks', context);

  const others = [...jwt.otherIssuers.values()];
  const originals = [jwt, ...others.filter(({ sameAs }) => sameAs === undefined)];
  const seen = new Set([jwt.issuer]);
  for (const { name, jwks, issuer, sameAs } of others) {
    const path = `jwt/otherIssuers/${name}`;
    checkJwksUrl(jwks, `${path}/jwks`, context);

    if (seen.has(issuer)) {
      const message = 'this issuer is listed twice, so its tokens could belong to either entry';
      reporter(context, 'duplicate-issuer').atValue(`${path}/issuer`, message, 'remove one entry');
    }
    seen.add(issuer);

    if (sameAs !== undefined && !originals.some((original) => original.issuer === sameAs)) {
      const message =
        'sameAs must name another configured issuer, which must not have sameAs itself';
      const hint = `use ${originals.map((original) => original.issuer).join(' or ')}`;
      reporter(context, 'unknown-issuer').atValue(`${path}/sameAs`, message, hint);
    }
  }
}

/** Reports claims such as `jwt@partner:sub` whose issuer has no IDs of its own. */
export function checkIssuerNames(
  key: readonly KeySource[],
  path: string,
  context: ValidationContext,
): void {
  const names = separateIssuersOf(context.file.jwt);
  for (const source of key) {
    const name = source.kind === 'jwt' ? source.issuer : undefined;
    if (name === undefined || names.includes(name)) continue;

    const message = `jwt.otherIssuers has no entry "${name}", or that entry has sameAs`;
    const hint = 'add the entry, or use jwt:<claim>';
    reporter(context, 'unknown-issuer').atValue(path, message, hint);
  }
}

/** Warns if the keys that verify tokens cross a network without TLS. */
function checkJwksUrl(url: string, path: string, context: ValidationContext): void {
  const { protocol, hostname } = new URL(url);
  if (protocol !== 'http:' || isLoopback(hostname)) return;

  const message =
    'jwks uses http://, so anyone on the network path can replace the keys and forge tokens';
  context.warnings.add(context.places.valueAt(path), path, {
    code: 'jwks-without-tls',
    message,
    hint: 'use https://',
  });
}
