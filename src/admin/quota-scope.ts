/**
 * Decides which keys a token with the scope `quotas` may reset, override or adjust. The scope is
 * meant for support, which changes how much one client may use, but never whether it gets in.
 * `accounts/overrides/override-scope.ts` has the additional rules for overrides.
 */
import { customersOf } from '../config/config.ts';
import type { KeyOptions } from '../limiter/inspection/key-admin.ts';
import type { AdminDeps } from './admin-deps.ts';

/**
 * Returns why a change of a key needs the scope `all`, or undefined if the scope `quotas` is
 * enough. The reason does not contain the key, which may be a credential.
 *
 * A key that is only possibly denied passes, because one denying pattern in the file can match any
 * hash. That is safe as long as the change cannot lift the denial.
 */
export function whyKeyNeedsAll(
  limit: string,
  key: string,
  { keys, config }: Pick<AdminDeps, 'keys' | 'config'>,
  options: KeyOptions = { exact: true },
): string | undefined {
  if (keys().isShared(limit, key)) return 'clients share this key';

  const isDenied = keys().isDenied(limit, key, customersOf(config()) ?? [], options);
  return isDenied ? 'this key is denied' : undefined;
}
