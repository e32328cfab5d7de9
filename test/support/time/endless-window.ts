const DAYS = 10_000;

/**
 * A window for tests that use `fixed-window` with the real clock. Fixed windows are aligned to Unix
 * time, so an hour or a day can end during a test. This window next ends in 2052.
 */
export const ENDLESS_MS = DAYS * 86_400_000;

/** {@link ENDLESS_MS} as the window of a rate in a configuration. */
export const ENDLESS = `${DAYS}d`;

/**
 * The setting `calendar` for tests that use `1mo` with the real clock. Its month has begun at least
 * a week ago, and lasts for five more days or longer. The setting also makes `1d` and `1w` follow
 * the calendar, so the limit must not have such a rate.
 */
export const MID_MONTH = { firstDay: new Date().getUTCDate() < 15 ? 21 : 7 };
