/**
 * Finds out whether the client of a request in progress has lost its access.
 *
 * Identifying the request again would be wrong. A WebSocket outlives its token, and a customer that
 * expires may finish its calls, so any unrelated change would end honest streams. Only two findings
 * count: a block or a rotation shuts out the client, or an operator has deleted its customer.
 */
import type { AddressFiles } from '../base/network/address-files.ts';
import { AmbiguousField } from '../request/limited-request.ts';
import type { NormalizedRequest } from '../request/normalized-request.ts';
import { unambiguousVariantsOf } from '../request/unambiguous-variants.ts';
import type { Caller, Callers } from './callers.ts';
import type { JwtVerifier } from './jwt-verifier.ts';
import type { Records } from './records/records.ts';
import { shutsOut } from './records/revocation-rules.ts';

/** Where revocations come from. The functions return the parts of the active configuration. */
export interface RevocationsDeps {
  readonly records: Records;
  /** It is absent if the configuration has no `jwt`. */
  readonly tokens: Pick<JwtVerifier, 'unverifiedClaimsOf'> | undefined;
  readonly callers: () => Callers | undefined;
  readonly addressFiles: () => AddressFiles;
}

/** Judges requests by the current blocks and records, whichever configuration has admitted them. */
export class Revocations {
  readonly #deps: RevocationsDeps;

  constructor(deps: RevocationsDeps) {
    this.#deps = deps;
  }

  /**
   * Calls `listener` for each record that blocks a client, rotates a key, deletes a customer, or
   * puts a customer into a blocked team.
   */
  onRecord(listener: () => void): void {
    const { records, callers } = this.#deps;
    records.onChange((id) => {
      if (shutsOut(id.kind) && records.read(id) !== undefined) listener();
      if (id.kind !== 'customer') return;
      if (records.isDeleted(id) || callers()?.isInBlockedTeam(id.client)) listener();
    });
  }

  /** Whether the record by which a caller was identified has been deleted since. */
  isRemoved({ customerId: client }: Caller): boolean {
    return client !== undefined && this.#deps.records.isDeleted({ kind: 'customer', client });
  }

  /**
   * Whether a block covers the client of a request. While no block needs a credential, requests are
   * admitted with ambiguous ones. Such a request is blocked only if one of its values is.
   */
  isBlocked(request: NormalizedRequest, caller: Caller): boolean {
    const { clientIp, receivedIp } = request;
    if (this.#deps.addressFiles().blockingFile(clientIp, receivedIp) !== undefined) return true;

    const isListed = this.#isListed(request, caller);
    if (isListed !== 'ambiguous') return isListed;
    return unambiguousVariantsOf(request).some((each) => this.#isListed(each, caller) === true);
  }

  /**
   * If no token had to be read at the admission, the claims are read now, without a verification.
   * The token may have expired since, and its key may be gone. A forged claim can only end the
   * request of its own sender.
   */
  #isListed(request: NormalizedRequest, caller: Caller): boolean | 'ambiguous' {
    const { tokens, callers } = this.#deps;
    try {
      const claims = caller.claims ?? tokens?.unverifiedClaimsOf(request.header('authorization'));
      return callers()?.listsAsBlocked(request, { claims }) === true;
    } catch (error) {
      if (error instanceof AmbiguousField) return 'ambiguous';
      throw error;
    }
  }
}
