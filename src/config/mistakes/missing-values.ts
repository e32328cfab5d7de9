/** What scripts, databases and spreadsheets write where a value is missing. */

/**
 * Matches the error of a formula in the common languages of Excel, such as `#NAME?`, `#N/A`, `#NV`
 * or `#¡VALOR!`, or a formula that keeps digits as text.
 */
export const FORMULA = /^(?:#[¡¿]?[\p{Lu}/0]+[!?]|#\p{Lu}\/\p{Lu}|#NV|#{3,}|Err:\d+|=".*")$/u;

/** Matches what a database or a script writes for a missing value. */
export const MISSING_VALUE = /^(?:null|none|nil|nan|undefined|n\/a|\\N|-+|\?+)$/i;
