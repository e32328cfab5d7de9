/** Describes a problem, for the top of the dashboard and for `sluice status`. */

/**
 * @typedef {object} Problem an entry in the status line
 * @property {'good' | 'info' | 'warn' | 'bad'} level
 * @property {string} title
 * @property {boolean} [isSlowness] whether it reports slowness, which an overload can cause
 * @property {readonly (string | undefined)[]} more the lines below the title; empty ones are hidden
 * @property {{ readonly href: string, readonly text: string }} [link] leads to a remedy
 * @property {readonly Suspect[]} [suspects] each has a button that blocks it
 */

/**
 * @typedef {object} Suspect a network or a user agent that can be blocked
 * @property {'network' | 'user agent'} kind
 * @property {string} name
 * @property {string} client its notation in the list of blocked clients
 * @property {number} share its part of all requests, from 0 to 1
 * @property {boolean} isBrowser
 */

/** The sign before the title of each level. */
export const SIGNS = { good: '✓', info: '●', warn: '!', bad: '⚠' };

/**
 * Creates a failure, for which `sluice status` exits with 1.
 * @param {string} title
 * @param {...(string | undefined)} more
 * @returns {Problem}
 */
export function bad(title, ...more) {
  return { level: 'bad', title, more };
}

/**
 * Creates a warning.
 * @param {string} title
 * @param {...(string | undefined)} more
 * @returns {Problem}
 */
export function warn(title, ...more) {
  return { level: 'warn', title, more };
}

/**
 * Returns the title without percentages, because they change all the time.
 * @param {Pick<Problem, 'title'>} problem
 */
export function stableTitle({ title }) {
  return title.replaceAll(/(?<!\d)\d+%/g, 'some');
}
