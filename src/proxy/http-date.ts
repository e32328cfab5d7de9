/** Formats the time for the Date field of responses (RFC 9110, 5.6.7). */

/** The value of the Date field, formatted once per second. */
export class HttpDate {
  #second = -1;
  #text = '';

  /** Returns the value of the field for `now`, which is in Unix milliseconds. */
  text(now: number): string {
    const second = Math.floor(now / 1_000);
    if (second !== this.#second) {
      this.#second = second;
      this.#text = new Date(now).toUTCString();
    }
    return this.#text;
  }
}
