/**
 * Says which tokens the admin listener and the listener for forward auth have.
 *
 * A listener without a token is open to its machine. If that applied after a reload too, deleting a
 * leaked token would give its holder full access. A listener that has had a token therefore stays
 * closed until the process ends. The running configuration records this, so that workers that start
 * later know it too.
 */
import type { FileShape } from '../schema/shapes.ts';

const LISTENERS = ['admin', 'forwardAuth'] as const;

/** A listener that is not meant for clients, by the name of its block. */
export type PrivateListener = (typeof LISTENERS)[number];

interface TokenSettings {
  readonly admin: Pick<FileShape['admin'], 'token'>;
  readonly forwardAuth: FileShape['forwardAuth'];
}

interface RunningSettings extends Pick<FileShape, PrivateListener> {
  readonly closedListeners?: readonly PrivateListener[];
}

/** Returns the tokens of forward auth, or else `admin.token`, but never the named admin tokens. */
export function forwardAuthTokens({ admin, forwardAuth }: TokenSettings): readonly string[] {
  return forwardAuth?.tokens ?? (admin.token === undefined ? [] : [admin.token]);
}

/** Returns whether the settings give a listener at least one token. */
export function hasToken(
  settings: Pick<FileShape, PrivateListener>,
  listener: PrivateListener,
): boolean {
  if (listener === 'forwardAuth') return forwardAuthTokens(settings).length > 0;
  return settings.admin.token !== undefined || settings.admin.tokens.size > 0;
}

/** Returns the listeners that have a token in a running configuration, or have had one before. */
export function closedListenersOf(running: RunningSettings): PrivateListener[] {
  return LISTENERS.filter(
    (listener) => hasToken(running, listener) || running.closedListeners?.includes(listener),
  );
}
