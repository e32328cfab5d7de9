/**
 * Says which issuer the claims of a token belong to.
 *
 * Two issuers can give the same `sub` to different users. `jwt:sub` is therefore a claim of the
 * main issuer, and `jwt@partner:sub` is a claim of the entry `partner` in `jwt.otherIssuers`. IDs
 * depend only on these names, so another issuer or another order changes no existing ID.
 */
import type { JwtConfig, KeySource } from '../config.ts';

/** An issuer whose tokens are accepted. */
export interface IssuerConfig {
  readonly jwks: string;
  /** The value of the claim `iss`. */
  readonly issuer: string;
  /** A token must be meant for one of these audiences. */
  readonly audience: readonly string[];
  /** The name that its claims have in IDs. The claims of the main issuer have no such name. */
  readonly nameInIds: string | undefined;
}

/** Lists all issuers, beginning with the main issuer. */
export function issuersOf({ otherIssuers, ...main }: JwtConfig): readonly IssuerConfig[] {
  const others = [...otherIssuers.values()];
  const named = others.map(({ name, jwks, issuer, audience, sameAs }) => {
    const nameInIds =
      sameAs === undefined ? name : others.find((other) => other.issuer === sameAs)?.name;
    return { jwks, issuer, audience, nameInIds };
  });
  return [{ ...main, nameInIds: undefined }, ...named];
}

/** Lists the names of the other issuers whose clients have IDs of their own. */
export function separateIssuersOf(jwt: JwtConfig | undefined): readonly string[] {
  const others = [...(jwt?.otherIssuers.values() ?? [])];
  return others.filter(({ sameAs }) => sameAs === undefined).map(({ name }) => name);
}

/**
 * Repeats each claim in a part of a key for the other issuers: `jwt:sub|ip` becomes
 * `jwt:sub|jwt@partner:sub|ip`. An issuer that the part already names gets no further claims.
 */
export function forAllIssuers(
  part: readonly KeySource[],
  jwt: JwtConfig | undefined,
): readonly KeySource[] {
  const issuers = separateIssuersOf(jwt).filter(
    (name) => !part.some((source) => source.kind === 'jwt' && source.issuer === name),
  );
  return part.flatMap((source) => {
    if (source.kind !== 'jwt' || source.issuer !== undefined) return [source];
    return [source, ...issuers.map((issuer) => ({ ...source, issuer }))];
  });
}
