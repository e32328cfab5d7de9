/**
 * Ignores a click on a button that the user has not aimed at. The first click of a double click can
 * remove a row, or open or close the dialog, and the second click then hits another button. A
 * change by another operator can also move a button under the pointer just before a click.
 *
 * Only buttons with the attribute `data-change` are guarded. They also ignore a key that is held.
 */

/** The usual interval of a double click, which is also enough to notice that a row has moved. */
const REACTION_MS = 500;
/** How far a hand or a finger moves unintentionally. */
const SLOP_PIXELS = 10;

/**
 * The last click, or the last time that a button has moved under the resting pointer.
 * @type {MouseEvent | undefined}
 */
let disturbance;
/**
 * The guarded button that was clicked last. Another click on it is intended.
 * @type {Element | null}
 */
let clicked = null;
/** @type {MouseEvent | undefined} */
let lastMove;

/** Starts to guard the buttons. The page calls it once. */
export function ignoreStrayClicks() {
  addEventListener('pointermove', (event) => {
    lastMove = event;
  });
  addEventListener('pointerover', (event) => {
    const isResting = event.pointerType === 'mouse' && distance(event, lastMove) === 0;
    if (isResting && guardedButtonOf(event) !== null) disturbance = event;
  });
  addEventListener('click', checkClick, { capture: true });
  addEventListener('keydown', (event) => {
    if (event.repeat && event.key === 'Enter' && guardedButtonOf(event)) event.preventDefault();
  });
}

/** @param {MouseEvent} event */
function checkClick(event) {
  // `detail` counts the clicks in a series. It is 0 if a key has pressed the button.
  if (event.detail === 0) return;

  const button = guardedButtonOf(event);
  if (button !== null && (event.detail > 1 || (button !== clicked && isTooSoon(event)))) {
    event.preventDefault();
    event.stopPropagation();
    return;
  }
  clicked = button;
  disturbance = event;
}

/** @param {MouseEvent} click */
function isTooSoon(click) {
  if (disturbance === undefined || distance(click, disturbance) > SLOP_PIXELS) return false;
  return click.timeStamp - disturbance.timeStamp < REACTION_MS;
}

/** @param {Event} event */
function guardedButtonOf({ target }) {
  return target instanceof Element ? target.closest('[data-change]') : null;
}

/**
 * @param {MouseEvent} a
 * @param {MouseEvent | undefined} b
 */
function distance(a, b) {
  if (b === undefined) return Number.POSITIVE_INFINITY;
  return Math.hypot(a.clientX - b.clientX, a.clientY - b.clientY);
}
