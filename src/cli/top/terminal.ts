/** The little that `sluice top` needs of a terminal: a full screen, and keys that quit. */

/** Switches to the alternate screen, hides the cursor and turns off line wrapping. */
export const ENTER_FULL_SCREEN = '\x1b[?1049h\x1b[?25l\x1b[?7l';
/** Restores the screen, the cursor and line wrapping. */
export const LEAVE_FULL_SCREEN = '\x1b[?7h\x1b[?25h\x1b[?1049l';

/** Begins a synchronized update, which other terminals ignore, and moves the cursor to the top. */
const BEGIN_FRAME = '\x1b[?2026h\x1b[H';
/** Clears the rest of the screen and ends the synchronized update. */
const END_FRAME = '\x1b[J\x1b[?2026l';
const CLEAR_REST_OF_LINE = '\x1b[K';

/** Returns the text that replaces the screen with the lines. */
export function frameText(lines: readonly string[]): string {
  // Overwriting each line up to its end does not flicker, as clearing the screen would.
  const overwriting = lines.map((line) => line + CLEAR_REST_OF_LINE);
  return BEGIN_FRAME + overwriting.join('\r\n') + END_FRAME;
}

const CTRL_C = '\x03';
const CTRL_D = '\x04';
/** Ctrl-C is among the keys because a terminal in raw mode sends no signal for it. */
const QUIT_KEYS = ['q', 'Q', CTRL_C, CTRL_D];

/** Reads the keyboard until `stop` is called. `quit` resolves when the user presses a quit key. */
export function listenForQuit(): { readonly quit: Promise<void>; stop(): void } {
  const { promise: quit, resolve } = Promise.withResolvers<void>();
  const input = process.stdin;
  if (!input.isTTY) return { quit, stop() {} };
  const onData = (bytes: Buffer): void => {
    if (QUIT_KEYS.some((key) => bytes.includes(key))) resolve();
  };
  input.setRawMode(true);
  input.on('data', onData);
  return {
    quit,
    stop() {
      input.off('data', onData);
      input.setRawMode(false);
      input.pause();
    },
  };
}
