/** Decides which proxies may use the listener for forward auth. */
import type { Config } from '../../config/config.ts';
import { forwardAuthTokens } from '../../config/secrets/listener-tokens.ts';
import type { AccessRules } from '../../http/access-rules.ts';
import { accessRules } from '../../http/access-rules.ts';

interface ListenerSettings extends Pick<Config, 'forwardAuth' | 'closedListeners'> {
  readonly admin: Pick<Config['admin'], 'listen' | 'token'>;
}

/**
 * The listener for forward auth accepts its own tokens, or else `admin.token`. It never accepts the
 * named `admin.tokens`. Without the section `forwardAuth`, the rules follow from `admin.listen` and
 * `admin.token`.
 */
export function forwardAuthRules(settings: ListenerSettings): AccessRules {
  const { listen } = settings.forwardAuth ?? settings.admin;
  const tokensByPosition = Object.fromEntries(forwardAuthTokens(settings).entries());
  return accessRules(listen, tokensByPosition, settings.closedListeners?.includes('forwardAuth'));
}
