const DAYS = 10_000;

/**
 * A window for tests that use `fixed-window` with the real clock. Fixed windows are aligned to Unix
 * time, so an hour or a day can end during a test. This window next ends in 2052.
 */
export const ENDLESS_MS = DAYS * 86_400_000;

/** {@link ENDLESS_MS} as the window of a rate in a configuration. */
export const ENDLESS = `${DAYS}d`;
